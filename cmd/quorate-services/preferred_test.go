package main

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestPreferredNodeHasHeadStart checks that the preferred node outranks the others while they pass
// the health checks of a new VIP, and its own results are missing.
func TestPreferredNodeHasHeadStart(t *testing.T) {
	sharers := func(f *fixture) *corev1.Service {
		first := f.addLocalService("web", nodes...)
		second := f.addLocalService("second", nodes...)
		second.Spec.Ports[0].Port++
		second.Spec.HealthCheckNodePort++
		for _, s := range []*corev1.Service{first, second} {
			s.Spec.Selector = map[string]string{"app": "web"}
			s.Annotations["quorate/address"] = "10.0.0.210"
		}
		return first
	}
	for _, tt := range []struct {
		name   string
		create func(*fixture) *corev1.Service
		want   bool
	}{
		{"policy Cluster", func(f *fixture) *corev1.Service { return f.addService("web", 80) }, true},
		{"policy Local", func(f *fixture) *corev1.Service { return f.addLocalService("web", nodes...) }, true},
		{"no endpoints yet", func(f *fixture) *corev1.Service { return f.addLocalService("web") }, true},
		{"shared VIP", sharers, true},
		{"pods only elsewhere", func(f *fixture) *corev1.Service { return f.addLocalService("web", "n2") }, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t)
			tt.create(f).Annotations[preferredNodeAnnotation] = "n1"
			expectLead := func(when string, want bool) {
				t.Helper()
				g := f.cluster.doc.Groups[0]
				score := int(g.Priority["n1"])
				for _, check := range g.Checks {
					score += f.cluster.doc.CheckWeights()[check]
				}
				if got := score > max(fsm.DefaultNodePriority, endpointPriority); got != want || g.Excludes("n2") {
					t.Errorf("%s, the group has the priorities %v and the checks %v; want n2 eligible, "+
						"and a failing n1 to outrank it: %t", when, g.Priority, g.Checks, want)
				}
			}
			must.Do(t, f.pass())
			expectLead("at the start", tt.want)
			must.Do(t, f.pass())
			expectLead("once the VIP is up", tt.want && tt.name != "policy Cluster")
			f.age(startPeriod)
			must.Do(t, f.pass())
			expectLead("after the start period", false)
		})
	}
}
