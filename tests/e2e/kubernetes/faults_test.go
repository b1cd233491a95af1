// Package kubernetes tests cmd/quorate-services with a real API server and kube-proxy. `make
// kubernetes-test` builds both first.
package kubernetes

import (
	"flag"

	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

var (
	programs = flag.String("kubernetes", "",
		"directory with kube-apiserver and kube-proxy; without it all tests are skipped")
	rounds = flag.Int("rounds", 3, "how often to inject each fault")
)

// owner returns the running node that holds a VIP, or nil.
func (k *kubeCluster) owner(a netip.Addr) *lab.Node {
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
		t.Skip("this test needs the Kubernetes programs; run make kubernetes-test")
	}
	k := startKubeCluster(t, *programs)
	begun := time.Now()
	k.createService("web", nil, "n1", "n2", "n3")
	web := k.awaitVIP("web")
	t.Logf("a new Service has %s in its status after %v", web, time.Since(begun))
	user, err := k.Lab.AddHost("user", 111)
	must.Do(t, err)
	client := k.startRole(user, "client", web.String()+":80")
	k.until("a pod responds at the Service's VIP", func() bool { return len(clientReplies(t, client)) > 0 })
	t.Logf("the Service responds after %v", time.Since(begun))
	prober, err := k.Lab.AddHost("asker", 112)
	must.Do(t, err)
	probe, err := prober.StartProbe(web, lab.DefaultPeriod, 0)
	must.Do(t, err)
	k.injectFaults(web, client, probe)
	k.runScenarios(user, web)
	if overlaps := lab.Overlaps([]lab.Trace{probe.Trace()}); len(overlaps) > 0 {
		t.Errorf("two hosts served the VIP %s at once during %v, want at most one owner", web, overlaps)
	}
}

// injectFaults injects each fault into the owner of a VIP, and checks that another node takes over.
// The time that this takes depends on the machine.
func (k *kubeCluster) injectFaults(a netip.Addr, client *lab.Process, probe *lab.Probe) {
	k.t.Helper()
	for _, f := range []struct {
		name     string
		do, undo func(*lab.Node) error
	}{
		{"killed", func(n *lab.Node) error { return n.Process().Kill() }, (*lab.Node).Start},
		{"frozen", func(n *lab.Node) error { return n.Process().Freeze() },
			func(n *lab.Node) error { return n.Process().Thaw() }},
		{"isolated", func(n *lab.Node) error { return n.Host.Isolate() },
			func(n *lab.Node) error { return n.Host.ClearLoss() }},
		{"stopped", func(n *lab.Node) error { return n.Process().Stop(10 * time.Second) }, (*lab.Node).Start},
	} {
		for range *rounds {
			must.Do(k.t, k.WaitHealthy(k.t.Context(), time.Minute))
			k.until("a node holds the VIP", func() bool { return k.owner(a) != nil })
			owner := k.owner(a)
			time.Sleep(time.Second)
			from := lab.Now()
			must.Do(k.t, f.do(owner))
			time.Sleep(3 * time.Second)
			to := lab.Now()
			must.Do(k.t, f.undo(owner))
			time.Sleep(time.Second) // lets requests in flight complete
			gap := lab.Outage(clientReplies(k.t, client), from, to).Length()
			k.t.Logf("%s %s: outage of %v for HTTP and %v for ARP",
				owner.Name, f.name, gap, lab.Outage(probe.TraceBetween(from, to).Replies, from, to).Length())
			if gap > 2*time.Second {
				k.t.Errorf("HTTP outage after the owner %s was %s = %v, want a failover within 2s", owner.Name, f.name, gap)
			}
		}
	}
}
