package gossip

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A recordingSink is a Sink that records lease datagrams. It drops those that exceed its capacity,
// which can only be retransmissions.
type recordingSink chan string

func (s recordingSink) Datagram(_ netip.AddrPort, payload []byte) {
	select {
	case s <- string(payload):
	default:
	}
}
func (recordingSink) MembersChanged([]Change) {}

// openNamed returns a running node of the named cluster.
func openNamed(t *testing.T, cluster string, key byte, alone bool, to recordingSink) *Gossip {
	t.Helper()
	udp := must.Get(net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
	streams := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	g := must.Get(Open(Config{
		Address: udp.LocalAddr().(*net.UDPAddr).AddrPort(),
		Cluster: cluster,
		Keys:    [][]byte{keyOf(key)},
		Packets: udp,
		Streams: streams,
		Alone:   alone,
		Meta:    Meta{Instance: fsm.InstanceID{key}, Name: cluster},
		Sink:    to,
		Log:     slog.New(slog.DiscardHandler),
		Dial:    func(context.Context, netip.AddrPort) (net.Conn, error) { return nil, net.ErrClosed },
	}))(t)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- g.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return g
}

func keyOf(b byte) []byte { return []byte(strings.Repeat(string(rune('a'+b)), 32)) }

// A node and the shared witness exchange lease datagrams with a key that differs from the one used
// between nodes.
func TestWitnessHasItsOwnKey(t *testing.T) {
	const label = "c53cce7c47c6d75d499575814cc0ba8c"
	node := make(recordingSink, 9)
	fromWitness := make(recordingSink, 9)
	atWitness := make(recordingSink, 9)
	n := openNamed(t, "shop", 1, false, node)
	w := openNamed(t, label, 2, true, atWitness)
	must.Do(t, n.SetWitness(Witness{
		Address: w.cfg.Address,
		Label:   label,
		Keys:    [][]byte{keyOf(2)},
		Take:    func(b []byte) { fromWitness.Datagram(w.cfg.Address, b) },
	}))
	exchange := func(what string, send func() error, to recordingSink, want string) {
		t.Helper()
		for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); {
			if err := send(); err != nil && !strings.Contains(err.Error(), ErrNotRunning.Error()) {
				t.Fatal(err)
			}
			select {
			case got := <-to:
				if got == "list" || got == "test" {
					t.Fatalf("%s: the witness received the payload %q, want only lease datagrams", what, got)
				}
				if got == want { // otherwise it is a retransmission from an earlier exchange
					return
				}
			case <-time.After(20 * time.Millisecond):
			}
		}
		t.Fatalf("%s: timed out waiting for the payload %q", what, want)
	}
	exchange("to the witness", func() error { return n.Send(w.cfg.Address, []byte("question")) }, atWitness, "question")
	exchange("from the witness", func() error { return w.Send(n.cfg.Address, []byte("answer")) }, fromWitness, "answer")
	for what, send := range map[string]func() error{
		"a list of neighbours": func() error { return n.SendNeighbours(w.cfg.Address, []byte("list")) },
		"a survey":             func() error { return n.SendDoctorProbe(w.cfg.Address, []byte("test")) },
	} {
		if err := send(); err != nil {
			t.Errorf("sending %s to the witness = %v, want it dropped without an error", what, err)
		}
	}
	exchange("only leases go to the witness", func() error { return n.Send(w.cfg.Address, []byte("last")) }, atWitness,
		"last")
	select {
	case got := <-node:
		t.Errorf("the sink for nodes received the witness's payload %q, want it delivered only to Witness.Take", got)
	default:
	}
	if err := n.SetWitness(Witness{Address: w.cfg.Address, Label: label}); err == nil {
		t.Error("SetWitness() without a key = nil, want an error")
	}
}

// A new process knows neither its cluster nor the witness. Packets from the witness during that
// time are not counted as foreign.
func TestEarlyWitnessPacketsAreNotForeign(t *testing.T) {
	for _, tt := range []struct {
		cluster fsm.ClusterID
		label   string
		witness bool
	}{
		{fsm.ClusterID{}, fsm.ClusterID{1}.String(), true},
		{fsm.ClusterID{1}, fsm.ClusterID{1}.String(), true},
		{fsm.ClusterID{2}, fsm.ClusterID{1}.String(), false},
		{fsm.ClusterID{}, "shop", false},
		{fsm.ClusterID{}, "", false},
	} {
		g := &Gossip{table: newMemberTable(Member{Meta: Meta{Cluster: tt.cluster}})}
		packet := append([]byte{labelType, byte(len(tt.label))}, tt.label...)
		if got := g.handleWitnessPacket(netip.AddrPort{}, packet); got != tt.witness {
			t.Errorf("handleWitnessPacket(label %q) in cluster %s = %v, want %v",
				tt.label, tt.cluster.Short(), got, tt.witness)
		}
	}
}
