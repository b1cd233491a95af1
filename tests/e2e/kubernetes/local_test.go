package kubernetes

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestLocalServiceAvoidsLaggingProxy replaces the pod on n2 while kube-proxy there does not follow.
// The health check tolerates that for 30 s, but n2 must not get the VIP on its earlier result.
func TestLocalServiceAvoidsLaggingProxy(t *testing.T) {
	if *programs == "" {
		t.Skip("this test needs the Kubernetes programs; run make kubernetes-test")
	}
	k := startKubeCluster(t, *programs)
	n1, n2, n3 := k.Nodes[0], k.Nodes[1], k.Nodes[2]
	k.createService("local", func(_, spec object) { spec["externalTrafficPolicy"] = "Local" }, "n1")
	vip := k.awaitVIP("local")
	k.until("the VIP is next to the only pod", func() bool { return k.owner(vip) == n1 })
	daemons := map[*lab.Node]*api.Client{n1: api.NewClient(n1.Socket, ""), n2: api.NewClient(n2.Socket, "")}
	groupOn := func(n *lab.Node) nodestatus.VIPStatus {
		st, _ := daemons[n].Status(t.Context()) // after an error, the caller polls again
		v, _ := slicesx.Find(st.VIPs, func(v nodestatus.VIPStatus) bool { return v.Part == "services" })
		return v
	}
	awaitScore := func(what, node string, matches func(score int) bool) {
		k.until(node+" "+what, func() bool {
			e, err := daemons[n1].Explain(t.Context(), groupOn(n1).Name)
			return err == nil && slices.ContainsFunc(e.Candidates, func(c fsm.Candidate) bool {
				return c.Name == node && matches(c.Score)
			})
		})
	}
	setPods := func(nodes ...string) { k.send("PUT", endpoints+"/local-1", k.endpointSlice("local", nodes...)) }
	passes := func(score int) bool { return score > fsm.DefaultNodePriority }

	setPods("n1", "n2", "n3")
	awaitScore("passes the health check", "n2", passes)
	awaitScore("passes the health check", "n3", passes)
	setPods("n1", "n3")
	k.until("n2 has lowered its priority, although its health check still counts as passing", func() bool {
		v := groupOn(n2)
		return v.Adjust < 0 && len(v.WeightedFailures) == 0
	})
	must.Do(t, k.proxies[n2].Freeze())
	defer func() { must.Do(t, k.proxies[n2].Thaw()) }()
	setPods("n1", "n2", "n3")
	awaitScore("is eligible again", "n2", func(score int) bool { return score > 1 })

	setPods("n2", "n3")
	k.until("the VIP has left n1", func() bool { return slices.Contains(k.Nodes[1:], k.owner(vip)) })
	if got := k.owner(vip); got == n2 {
		t.Errorf("the VIP moved to n2, whose kube-proxy does not know its pod, want %s", n3.Name)
	}
}
