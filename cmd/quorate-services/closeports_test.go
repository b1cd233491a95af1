package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/cmd/quorate-services/internal/firewall"
	"github.com/quorate/quorate/tests/testutil/must"
)

// setConfirmations makes the watched ConfigMap show that the members confirm the latest request.
func (c *controller) setConfirmations(t *testing.T, members ...string) {
	cm := &corev1.ConfigMap{Data: map[string]string{}}
	for _, m := range members {
		cm.Data[confirmationPrefix+m] = c.writer.state.Close.ID
	}
	c.stateConfigMap = &optionalCache{newStore(), func() bool { return true }}
	must.Do(t, c.stateConfigMap.Add(cm))
}

func TestAwaitConfirmations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newController()
		c.writer.state.Close.ID = "latest"
		c.setConfirmations(t, "n1")
		st := must.Get(new(fakeDaemon).Status(t.Context()))(t)
		st.Members[2].Alive = false
		for _, want := range []time.Duration{confirmationTimeout, 0} {
			start := time.Now()
			missing := c.awaitConfirmations(t.Context(), st)
			if took := time.Since(start).Round(time.Second); took != want || !slices.Equal(missing, []string{"n2"}) {
				t.Errorf("awaitConfirmations() = %v after %v, want [n2] after %v", missing, took, want)
			}
			c.writer.lateMembers["n2"] = lateMember{}
		}
	})
}

func TestNewVIPAvoidsLateMember(t *testing.T) {
	f := newFixture(t)
	old := f.addService("old", 80)
	f.settle()
	f.writer.state.Close.ID = "missed"
	f.writer.lateMembers["n2"] = lateMember{}
	f.setConfirmations(t, "n1", "n3")
	groupsAtRequest := -1
	f.syncFirewall = func(in firewall.Input) error {
		if len(in.Request.VIPs) > 0 {
			groupsAtRequest = len(f.cluster.doc.Groups)
			f.setConfirmations(t, "n1", "n3")
		}
		return nil
	}
	added := f.addService("added", 80)
	must.Do(t, f.pass())
	if groupsAtRequest != 1 {
		t.Errorf("%d groups were configured when the ports of the second VIP were closed, want 1", groupsAtRequest)
	}
	if got, want := fmt.Sprint(f.group(old).Priority, f.group(added).Priority), "map[] map[n2:0]"; got != want {
		t.Errorf("priorities of the old and the new VIP while n2 is late = %s, want %s", got, want)
	}
	f.setConfirmations(t, nodes...)
	f.settle()
	if got := f.group(added).Priority; len(got) > 0 {
		t.Errorf("priorities of the new VIP after n2 has confirmed = %v, want none", got)
	}
}

func TestFirewallIsRestoredWithoutDaemon(t *testing.T) {
	f := newFixture(t)
	synced := false
	f.syncFirewall = func(firewall.Input) error {
		synced = true
		return nil
	}
	f.cluster.statusErr = io.EOF
	if err := f.pass(); !errors.Is(err, io.EOF) || !synced {
		t.Errorf("pass without a daemon = %v, synced the firewall = %t; want %v and true", err, synced, io.EOF)
	}
}

func TestRefusedVIPIsWithdrawnFromRequest(t *testing.T) {
	f := newFixture(t)
	f.syncFirewall = func(firewall.Input) error {
		f.setConfirmations(t, nodes...)
		return nil
	}
	f.cluster.onHost = "10.0.0.210"
	setLoadBalancerIP(f.addService("web", 80), f.cluster.onHost)
	must.Do(t, f.pass())
	if got := f.writer.state.Close; got.ID == "" || len(got.VIPs) > 0 {
		t.Errorf("request after the VIP was refused = %+v, want an ID and no VIPs", got)
	}
}
