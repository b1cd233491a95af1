// Package kubernetes tests cmd/quorate-services with a real API server and kube-proxy. `make
// kubernetes-test` builds both first.
package kubernetes

import (
	"flag"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

var (
	programs = flag.String("kubernetes", "",
		"the folder with kube-apiserver and kube-proxy; without one nothing is tested")
	rounds = flag.Int("rounds", 3, "how often each fault is done")
)

// owner returns who holds an address.
func (k *kube) owner(a netip.Addr) *lab.Node {
	for _, n := range k.Nodes {
		if _, on, err := n.Host.LookupAddress(a); err == nil && on && n.Process().Running() {
			return n
		}
	}
	return nil
}

// TestServices checks that a Service gets a VIP that a single node serves through every injected
// fault.
func TestServices(t *testing.T) {
	if *programs == "" {
		t.Skip("it needs Kubernetes' own programs; make kubernetes-test builds them")
	}
	k := start(t, *programs)
	begun := time.Now()
	k.service("web", nil, "n1", "n2", "n3")
	web := k.given("web")
	t.Logf("a new Service has %s in its status after %v", web, time.Since(begun))
	user, err := k.Lab.AddHost("user", 111)
	must.Do(t, err)
	client := k.play(user, "client", web.String()+":80")
	k.until("a pod answers", func() bool { return len(answers(t, client)) > 0 })
	t.Logf("it answers after %v", time.Since(begun))
	judge, err := k.Lab.AddHost("asker", 112)
	must.Do(t, err)
	probe, err := judge.StartProbe(web, lab.DefaultPeriod, 0)
	must.Do(t, err)
	k.faults(web, client, probe)
	k.table(user, web)
	if two := lab.Overlaps([]lab.Trace{probe.Trace()}); len(two) > 0 {
		t.Errorf("two owners for %v", fmt.Sprint(two))
	}
}

// faults does each fault to the owner of an address, and demands that another node takes over. How
// long that may take depends on the machine.
func (k *kube) faults(a netip.Addr, client *lab.Process, probe *lab.Probe) {
	k.t.Helper()
	for _, f := range []struct {
		name     string
		do, undo func(*lab.Node) error
	}{
		{"killed", func(n *lab.Node) error { return n.Process().Kill() }, (*lab.Node).Start},
		{"frozen", func(n *lab.Node) error { return n.Process().Freeze() },
			func(n *lab.Node) error { return n.Process().Thaw() }},
		{"cut off", func(n *lab.Node) error { return n.Host.Isolate() },
			func(n *lab.Node) error { return n.Host.ClearLoss() }},
		{"stopped", func(n *lab.Node) error { return n.Process().Stop(10 * time.Second) }, (*lab.Node).Start},
	} {
		for range *rounds {
			must.Do(k.t, k.WaitHealthy(k.t.Context(), time.Minute))
			k.until("somebody holds it", func() bool { return k.owner(a) != nil })
			owner := k.owner(a)
			time.Sleep(time.Second)
			from := lab.Now()
			must.Do(k.t, f.do(owner))
			time.Sleep(3 * time.Second)
			to := lab.Now()
			must.Do(k.t, f.undo(owner))
			time.Sleep(time.Second) // for answers of requests that are under way
			gap := lab.Outage(answers(k.t, client), from, to).Length()
			k.t.Logf("%s %s: %v without an answer by HTTP, %v by ARP",
				owner.Name, f.name, gap, lab.Outage(probe.TraceBetween(from, to).Replies, from, to).Length())
			if gap > 2*time.Second {
				k.t.Errorf("nobody took over from %s, which was %s", owner.Name, f.name)
			}
		}
	}
}
