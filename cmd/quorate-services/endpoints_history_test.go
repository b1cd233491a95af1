package main

import (
	"maps"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestEndpointHistory(t *testing.T) {
	var h endpointHistory
	now := time.Unix(1, 0)
	for _, step := range []struct {
		situation   string
		after       time.Duration
		ready, want []string
	}{
		{"a new controller", 0, []string{"n1"}, []string{"n1"}},
		{"a pod soon after the election", 10 * time.Second, []string{"n1", "n2"}, []string{"n2"}},
		{"the first pod on a node", time.Minute, []string{"n1", "n2", "n3"}, nil},
		{"a lost pod", time.Second, []string{"n1", "n3"}, []string{"n2"}},
		{"its replacement", 20 * time.Second, []string{"n1", "n2", "n3"}, []string{"n2"}},
		{"kube-proxy's next update", time.Second, []string{"n1", "n2", "n3"}, []string{"n2"}},
		{"a run of the health check after it", time.Second, []string{"n1", "n2", "n3"}, nil},
		{"another lost pod", time.Second, []string{"n1", "n2"}, []string{"n3"}},
		{"a replacement after the health check has failed", time.Minute, []string{"n1", "n2", "n3"}, nil},
	} {
		now = now.Add(step.after)
		e := endpointNodes{ready: slicesx.Set(step.ready), outdated: map[string]bool{}}
		h.observe(now, map[string]endpointNodes{"default/web": e})
		if got := slices.Sorted(maps.Keys(e.outdated)); !slices.Equal(got, step.want) {
			t.Errorf("%s: nodes with an outdated result = %v, want %v", step.situation, got, step.want)
		}
	}
}

// passWithPods sets the pods of a Service, and runs one pass.
func (f *fixture) passWithPods(s *corev1.Service, pods ...string) {
	f.t.Helper()
	f.setPods(s, pods...)
	must.Do(f.t, f.pass())
}

// In these tests the health check passes on every node, as it does for 30 s after a pod has gone.
func TestMoveNeedsCurrentResult(t *testing.T) {
	for _, tt := range []struct {
		name        string
		pods        []string // after n2 has had no pod for a moment
		restart     bool
		want, later string
	}{
		{"another node has a current result", []string{"n1-terminating", "n2", "n3"}, false, "n3", "n3"},
		{"the owner still serves", []string{"n1-terminating", "n2"}, false, "n1", "n2"},
		{"the owner drops the traffic", []string{"n2"}, false, "n2", "n2"},
		{"the owner drops the traffic, and there is a choice", []string{"n2", "n3"}, false, "n3", "n3"},
		{"a new controller", []string{"n1-terminating", "n2"}, true, "n1", "n2"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t)
			web := f.addLocalService("web", "n1", "n2", "n3")
			f.settle()
			f.passWithPods(web, "n1", "n3")
			if tt.restart {
				f.restart()
			}
			f.passWithPods(web, tt.pods...)
			if got := f.cluster.owners[f.group(web).Name]; got != tt.want {
				t.Errorf("owner just after the pod on n2 was replaced = %s, want %s", got, tt.want)
			}
			f.expect(web, "[10.0.0.208] "+tt.later+" True Answered")
		})
	}
}

func TestDaemonCannotChooseOutdatedNode(t *testing.T) {
	f := newFixture(t)
	web := f.addLocalService("web", "n1", "n2", "n3")
	f.settle()
	for _, step := range []struct {
		situation string
		after     time.Duration
		pods      []string
		excluded  bool
	}{
		{"n2 has lost its pod", 0, []string{"n1", "n3"}, true},
		{"n2 has a new pod", 0, []string{"n1", "n2", "n3"}, true},
		{"n2 has a current result", endpointSettleTime, []string{"n1", "n2", "n3"}, false},
		{"no other standby has a pod", 0, []string{"n1"}, false},
		{"the health check fails on n2", outdatedResultLifetime, []string{"n1", "n3"}, false},
	} {
		f.age(step.after)
		f.passWithPods(web, step.pods...)
		if g := f.group(web); g.Excludes("n2") != step.excluded {
			t.Errorf("%s: priorities = %v, want n2 excluded: %t", step.situation, g.Priority, step.excluded)
		}
	}
}

func TestFailbackNeedsCurrentResult(t *testing.T) {
	f := newFixture(t)
	web := f.addLocalService("web", "n2", "n3")
	web.Annotations[preferredNodeAnnotation] = "n3"
	f.expect(web, "[10.0.0.208] n3 True Answered")
	f.passWithPods(web, "n2")
	f.passWithPods(web, "n2", "n3")
	g := f.group(web)
	if owner := f.cluster.owners[g.Name]; owner != "n2" || g.Priority["n3"] > g.Priority["n2"] {
		t.Errorf("just after the pod on the preferred n3 was replaced, the owner is %s and the priorities are %v, "+
			"want n2 and no lead for n3", owner, g.Priority)
	}
	f.expect(web, "[10.0.0.208] n3 True Answered")

	f.restart()
	must.Do(t, f.pass())
	if got := f.group(web).Priority["n3"]; got != preferredPriority {
		t.Errorf("priority of the preferred owner under a new controller = %d, want %d", got, preferredPriority)
	}
}

// While kube-proxy restarts next to the only pod, the health check fails everywhere, and a failover
// can choose a node without a pod.
func TestVIPFollowsPodWhileProxyRestarts(t *testing.T) {
	f := newFixture(t)
	web := f.addLocalService("web", "n1", "n3")
	f.settle()
	f.cluster.unhealthy = nodes
	f.passWithPods(web, "n3")
	if got := f.cluster.owners[f.group(web).Name]; got != "n1" {
		t.Errorf("owner before a health check could pass = %s, want n1", got)
	}
	f.age(endpointSettleTime)
	f.passWithPods(web, "n3")
	if got := f.cluster.owners[f.group(web).Name]; got != "n3" {
		t.Errorf("owner after %v without a pod = %s, want n3", endpointSettleTime, got)
	}
}
