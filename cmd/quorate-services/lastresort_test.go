package main

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

// expectSteady runs passes over the duration d, and checks that none applies a configuration or moves
// the Service's VIP.
func (f *fixture) expectSteady(s *corev1.Service, d time.Duration, situation string) {
	f.t.Helper()
	revision, owner := f.cluster.revision, f.cluster.owners[f.group(s).Name]
	const passes = 3
	for range passes {
		f.age(d / passes)
		must.Do(f.t, f.pass())
		if now := f.cluster.owners[f.group(s).Name]; f.cluster.revision != revision || now != owner {
			f.t.Fatalf("%s: revision and owner = %d, %s, want them to stay %d, %s",
				situation, f.cluster.revision, now, revision, owner)
		}
	}
}

func TestCordonedNodeHasTheOnlyLink(t *testing.T) {
	for name, add := range map[string]func(*fixture) *corev1.Service{
		"Cluster": func(f *fixture) *corev1.Service { return f.addService("web", 80) },
		"Local":   func(f *fixture) *corev1.Service { return f.addLocalService("web", "n1", "n3") },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			web := add(f)
			f.node("n3").Spec.Unschedulable = true
			f.expect(web, "[10.0.0.208] n1 True Answered")
			f.cluster.noLink = []string{"n1"}
			if name == "Cluster" {
				f.expect(web, "[10.0.0.208] n2 True Answered")
				f.cluster.noLink = []string{"n1", "n2"}
			}
			down := f.cluster.noLink
			f.expect(web, "[10.0.0.208] n3 True Answered")
			f.expectSteady(web, time.Hour, "while the links are down")
			for range 2 {
				f.cluster.noLink = nil
				f.expectSteady(web, recoveryDelay-time.Second, "just after the links returned")
				f.cluster.noLink = down
				f.expectSteady(web, time.Second, "after the links failed again")
			}

			f.cluster.noLink = nil
			f.restart()
			must.Do(t, f.pass())
			f.expectNow(web, "[10.0.0.208] n3 True Answered")
			f.expect(web, "[10.0.0.208] n1 True Answered")
			if g := f.group(web); !g.Excludes("n3") {
				t.Errorf("priorities after the links returned = %v, want the cordoned n3 excluded", g.Priority)
			}
		})
	}
}

func TestCordonedNodeTakesOverFromCutOffOwner(t *testing.T) {
	f := newFixture(t)
	web := f.addService("web", 80)
	f.node("n3").Spec.Unschedulable = true
	f.settle()
	f.cluster.editStatus = cutOffOwner
	f.settle()
	if g := f.group(web); g.Excludes("n3") {
		t.Errorf("priorities while the owner stays without a LAN = %v, want the cordoned n3 allowed", g.Priority)
	}
}

func TestIneligibleLastResortStaysAllowed(t *testing.T) {
	f := newFixture(t)
	web := f.addLocalService("web", "n3")
	f.node("n3").Spec.Unschedulable = true
	f.expect(web, "[10.0.0.208] n3 True Answered")
	f.cluster.noLink = []string{"n3"}
	f.expect(web, "[10.0.0.208] n1 False NoLocalEndpoint")
	f.expectSteady(web, time.Hour, "while the cordoned node with the only pod has no link")
}

func TestPendingHealthCheckAllowsNoCordonedNode(t *testing.T) {
	f := newFixture(t)
	f.node("n2").Spec.Unschedulable = true
	f.node("n3").Spec.Unschedulable = true
	f.cluster.editStatus = func(st *nodestatus.Status) {
		for i := range st.VIPs {
			st.VIPs[i].ProblemCode, st.VIPs[i].FailingCode = nodestatus.CodeFailing, "check-failed"
		}
	}
	web := f.addService("web", 80)
	f.settle()
	if g := f.group(web); !g.Excludes("n2") {
		t.Errorf("priorities while n1 has no health check result = %v, want the cordoned nodes excluded", g.Priority)
	}
}
