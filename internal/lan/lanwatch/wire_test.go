package lanwatch

import (
	"encoding/hex"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/lan"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl/hello"
)

// A wireRecorder runs a helloRunner in virtual time, and records everything that the runner sends.
type wireRecorder struct {
	fakeHelloSocket
	*fakeLAN
	runner  *helloRunner
	elapsed time.Duration
	queue   []hello.Hello
	sent    []string
}

func newWireRecorder(t *testing.T) *wireRecorder {
	r := &wireRecorder{fakeLAN: &fakeLAN{}}
	noDocument := func() fsm.Document { return fsm.Document{} }
	w := newWatcher(r, noDocument, func(core.Event) {}, slog.New(slog.DiscardHandler))
	w.now = func() election.Instant { return election.Instant(time.Hour + r.elapsed) }
	w.SetPeerSender(func(payload []byte) { r.sent = append(r.sent, fmt.Sprintf("%v %s", r.elapsed, payload)) })
	r.runner = &helloRunner{watcher: w, ctx: t.Context(), sockets: map[string]helloSocket{}}
	return r
}

func (r *wireRecorder) OpenHelloSocket(string, hello.ShortID) (helloSocket, error) { return r, nil }

func (r *wireRecorder) Broadcast(frame hello.Hello) error {
	r.sent = append(r.sent, fmt.Sprintf("%v %x", r.elapsed, frame.Append(nil)))
	return nil
}

func (r *wireRecorder) Poll(receive func(time.Duration, hello.Hello)) (bool, error) {
	for _, frame := range r.queue {
		receive(0, frame)
	}
	r.queue = nil
	return false, nil
}

// deliver queues a frame, and then runs the runner until the given time.
func (r *wireRecorder) deliver(t *testing.T, hexPayload string, until time.Duration) {
	payload := must.Get(hex.DecodeString(hexPayload))(t)
	r.queue = append(r.queue, must.Get(hello.Parse(payload))(t))
	for r.elapsed < until {
		wait := r.runner.step()
		r.runner.pings.Wait()
		r.elapsed += wait
	}
}

// Released nodes depend on these bytes, which were recorded from the released implementation. Do not
// change them.
func TestWireFormat(t *testing.T) {
	r := newWireRecorder(t)
	r.runner.configure(core.SetHelloLinks{
		Cluster: 9,
		Self:    1,
		Nodes:   []hello.ShortID{1, 2},
		Lease:   time.Second,
		Links:   []core.HelloLink{{Link: "eth0", Gen: 1, MAC: "02:00:00:00:00:01", LAN: 7, HasPeers: true}},
	})
	const (
		peerHello         = "7148010100000009000000020000000100000d00000002000000aa0000000100"
		peerHelloAfterGap = "7148010100000009000000020000000100001200000002000000aa0000000301b546ce2a00"
		peerBurstFrame    = "714801000000000900000000000009000000006300000002"
	)
	r.deliver(t, peerHello, time.Second)
	r.deliver(t, peerHelloAfterGap, 1100*time.Millisecond)
	r.runner.onPathFailure(lan.PathFailure{})
	r.deliver(t, peerBurstFrame, 1140*time.Millisecond)

	want := []string{
		// Two hellos. The second lists the peer as a suspect of packet loss.
		"0s 7148010100000009000000010000000200000d00000001b546ce2a0000000100",
		"1s 7148010100000009000000010000000200001200000001b546ce2a0000000201000000aa00",
		// A burst frame and a loss test frame.
		"1.1s 71480100000000090000000000000d00000000630000000100000002",
		"1.1s 71480100000000090000000000001200000001b546ce2a0000000301000000aa00",
		// Two more burst frames, and the report of doubt.
		"1.116666666s 71480100000000090000000000000d00000000630000000100000002",
		"1.133333332s 71480100000000090000000000000d00000000630000000100000002",
		"1.133333332s \x00" + `{"lans":{"from":1,"sent_at":3601133333332,"lans":[{"lan":7,"report":1}]}}`,
	}
	if diff := cmp.Diff(want, r.sent); diff != "" {
		t.Errorf("the frames and peer messages differ from the released ones (-want +got):\n%s", diff)
	}
}
