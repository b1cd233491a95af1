package cluster

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
)

var (
	patient1 = fsm.InstanceID{15: 1}
	patient2 = fsm.InstanceID{15: 2}
	address1 = netip.MustParseAddrPort("10.0.0.1:7950")
	address2 = netip.MustParseAddrPort("10.0.0.2:7950")
)

// newPathProbe is the part of a node in a survey with one other.
func newPathProbe(self, other fsm.InstanceID, at netip.AddrPort, send func(netip.AddrPort, []byte) error) *pathProbe {
	return &pathProbe{
		nonce: 7,
		self:  self,
		send:  send,
		paths: map[fsm.InstanceID]*pathStats{other: {to: at, received: map[doctor.Kind]int{}}},
	}
}

// TestPathProbe has two nodes measure each other over a way that loses what is long in
// one direction.
func TestPathProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a, b *pathProbe
		a = newPathProbe(patient1, patient2, address2, func(to netip.AddrPort, p []byte) error {
			if to != address2 {
				t.Errorf("sent to %s", to)
			}
			if len(p) < 1000 {
				b.handleDatagram(address1, p)
			}
			return nil
		})
		b = newPathProbe(patient2, patient1, address1, func(_ netip.AddrPort, p []byte) error {
			a.handleDatagram(address2, p)
			return nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), doctor.MinProbeDuration)
		defer cancel()
		var work sync.WaitGroup
		work.Go(func() { a.run(ctx, doctor.MinProbeDuration) })
		work.Go(func() { b.run(ctx, doctor.MinProbeDuration) })
		work.Wait()
		var f, g doctor.Facts
		a.paths[patient2].dialError = "refused"
		a.addResults(&f)
		b.addResults(&g)
		if p := f.Paths[0]; len(f.Paths) != 1 || p.To != patient2.String() || p.TCPProblem != "refused" ||
			p.Sent != pingsPerProbe || p.Replies != pingsPerProbe {
			t.Errorf("the path: %+v", f.Paths)
		}
		small := doctor.PacketCount{From: patient2.String(), Kind: "small", Count: 5}
		large := doctor.PacketCount{From: patient2.String(), Kind: "large", Count: 5}
		if len(f.Received) != 2 || !slices.Contains(f.Received, small) || !slices.Contains(f.Received, large) {
			t.Errorf("heard by the first: %+v", f.Received)
		}
		if small.From = patient1.String(); len(g.Received) != 1 || g.Received[0] != small {
			t.Errorf("heard by the second: %+v", g.Received)
		}
	})
}

// TestPathProbeIgnoresUnknownSenders: what is of no node of this survey is neither counted nor
// answered.
func TestPathProbeIgnoresUnknownSenders(t *testing.T) {
	d := newPathProbe(patient1, patient2, address2, func(netip.AddrPort, []byte) error {
		t.Error("answered")
		return nil
	})
	for name, tc := range map[string]struct {
		from netip.AddrPort
		tag  doctor.Tag
	}{
		"another survey":  {address2, doctor.Tag{Kind: doctor.Ping, Nonce: 8, From: patient2}},
		"another node":    {address2, doctor.Tag{Kind: doctor.Ping, Nonce: 7, From: fsm.InstanceID{9}}},
		"another address": {address1, doctor.Tag{Kind: doctor.Ping, Nonce: 7, From: patient2}},
		"of the future":   {address2, doctor.Tag{Kind: doctor.Pong, Nonce: 7, From: patient2, Asked: 1 << 62}},
	} {
		d.handleDatagram(tc.from, tc.tag.Append(nil))
		if w := d.paths[patient2]; len(w.received) > 0 || len(w.samples) > 0 {
			t.Errorf("%s: %+v", name, w)
		}
	}
	(&Member{}).onProbeDatagram(address2, doctor.Tag{Kind: doctor.Ping, Nonce: 7, From: patient2}.Append(nil)) // no survey
}
