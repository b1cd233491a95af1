package peerlink

import (
	"bytes"
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

func identity(cluster string, formation, n byte) Identity {
	id := Identity{Cluster: cluster, Instance: fsm.InstanceID{15: n}}
	if formation != 0 {
		id.ClusterID = fsm.ClusterID{formation}
	}
	return id
}

type readWriter struct {
	io.Reader
	io.Writer
}

// encodeFrame returns the hello frame of a node.
func encodeFrame(id Identity, verdict Reason) []byte {
	var b bytes.Buffer
	_ = id.writeFrame(&b, verdict, fsm.InstanceID{15: 2})
	return b.Bytes()
}

func TestHello(t *testing.T) {
	for _, tt := range []struct {
		name             string
		dialler, accepts Identity
		expect           byte // the instance that the dialler expects; 0 for any
		want             Reason
	}{
		{"both formed", identity("prod", 9, 1), identity("prod", 9, 2), 2, 0},
		{"any instance", identity("prod", 9, 1), identity("prod", 9, 2), 0, 0},
		{"dialler not formed", identity("prod", 0, 1), identity("prod", 9, 2), 2, 0},
		{"acceptor not formed", identity("prod", 9, 1), identity("prod", 0, 2), 2, 0},
		{"itself", identity("prod", 9, 1), identity("prod", 9, 1), 1, 0},
		{"longest name", identity(strings.Repeat("x", 64), 9, 1), identity(strings.Repeat("x", 64), 9, 2), 0, 0},
		{"other name", identity("prod", 9, 1), identity("staging", 9, 2), 2, ClusterNameMismatch},
		{"name is a prefix", identity("prod", 9, 1), identity("prod2", 9, 2), 2, ClusterNameMismatch},
		{"formed separately", identity("prod", 9, 1), identity("prod", 8, 2), 2, ClusterIDMismatch},
		{"other instance", identity("prod", 9, 1), identity("prod", 9, 2), 3, InstanceMismatch},
	} {
		t.Run(tt.name, func(t *testing.T) {
			a, b := net.Pipe()
			defer a.Close()
			accepted := make(chan error, 1)
			go func() {
				defer b.Close()
				accepted <- acceptHello(b, tt.accepts, tt.dialler.Instance, true, nil, RaftPosition{Term: 3, Index: 70})
			}()
			var expect fsm.InstanceID
			if tt.expect != 0 {
				expect = fsm.InstanceID{15: tt.expect}
			}
			position, dialled := dialHello(a, tt.dialler, expect, tt.accepts.Instance, true)
			if want := (RaftPosition{Term: 3, Index: 70}); tt.want == 0 && position != want {
				t.Errorf("dialHello() returns the Raft position %+v, want %+v", position, want)
			}
			for side, err := range map[string]error{"dialler": dialled, "acceptor": <-accepted} {
				if ReasonOf(err) != tt.want || (tt.want == 0) != (err == nil) {
					t.Errorf("handshake error of the %s = %v, want reason %v (0 for no error)", side, err, tt.want)
				}
			}
		})
	}
}

// A refusal by the accepting side applies even if the dialling side finds no problem, for example
// when the acceptor knows a newer reason.
func TestHelloRefusedByPeer(t *testing.T) {
	for _, verdict := range []Reason{ClusterIDMismatch, Reason(99)} {
		a, b := net.Pipe()
		go func() {
			defer b.Close()
			if _, err := readFrame(b); err == nil {
				_, _ = b.Write(encodeFrame(identity("prod", 9, 2), verdict))
			}
		}()
		_, err := dialHello(a, identity("prod", 9, 1), fsm.InstanceID{}, fsm.InstanceID{}, false)
		var r *RefusedError
		if ReasonOf(err) != verdict || !errors.As(err, &r) || !r.ByPeer {
			t.Errorf("dialHello() when the peer refuses with %v = %v, want a refusal by the peer with that reason",
				verdict, err)
		}
		a.Close()
	}
}

func TestHelloOfAnotherVersion(t *testing.T) {
	future := encodeFrame(identity("prod", 9, 1), 0)
	// In another version, the remaining fields may have any value.
	future[4] = 2
	future[6] = 200
	var answer bytes.Buffer
	err := acceptHello(readWriter{bytes.NewReader(future), &answer}, identity("prod", 9, 2), fsm.InstanceID{}, false,
		nil, RaftPosition{})
	if ReasonOf(err) != VersionMismatch {
		t.Fatalf("acceptHello(frame of version 2) = %v, want a refusal with VersionMismatch", err)
	}
	f, err := readFrame(&answer)
	if err != nil || f.Verdict != VersionMismatch {
		t.Errorf("reply to a frame of version 2 = %+v, %v; want the verdict VersionMismatch", f, err)
	}
}

func TestHelloAgainstCertificate(t *testing.T) {
	hello := encodeFrame(identity("prod", 9, 1), 0)
	var answer bytes.Buffer
	err := acceptHello(readWriter{bytes.NewReader(hello), &answer}, identity("prod", 9, 2), fsm.InstanceID{15: 7}, true,
		nil, RaftPosition{})
	if ReasonOf(err) != BadHello {
		t.Errorf("acceptHello(frame that contradicts the certificate) = %v, want a refusal with BadHello", err)
	}
	_, err = dialHello(readWriter{bytes.NewReader(encodeFrame(identity("prod", 9, 2), 0)), io.Discard},
		identity("prod", 9, 1),
		fsm.InstanceID{}, fsm.InstanceID{15: 7}, true)
	if ReasonOf(err) != BadHello {
		t.Errorf("dialHello() with a reply that contradicts the certificate = %v, want a refusal with BadHello", err)
	}
}

func FuzzReadFrame(f *testing.F) {
	f.Add(encodeFrame(identity("prod", 9, 1), 0))
	f.Add(encodeFrame(identity(strings.Repeat("n", 64), 0, 1), KeyMismatch))
	f.Add([]byte("GET / HTTP/1.1\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := readFrame(bytes.NewReader(b))
		if err != nil || got.Version != frameVersion {
			return
		}
		var again bytes.Buffer
		id := Identity{string(got.Name[:got.Length]), got.ClusterID, got.Instance}
		must.Do(t, id.writeFrame(&again, got.Verdict, got.Expects))
		if !bytes.Equal(again.Bytes()[8:], b[8:again.Len()]) {
			t.Fatalf("readFrame(%x) = %+v, which encodes to %x; want the same bytes after the header",
				b, got, again.Bytes())
		}
	})
}

// An instance that is not admitted to Raft is refused with an error that names it.
func TestHelloNotAdmitted(t *testing.T) {
	var answer bytes.Buffer
	hello := encodeFrame(identity("prod", 9, 1), 0)
	other := func(id fsm.InstanceID) bool { return id != fsm.InstanceID{15: 1} }
	err := acceptHello(readWriter{bytes.NewReader(hello), &answer}, identity("prod", 9, 2), fsm.InstanceID{}, false,
		other, RaftPosition{})
	if ReasonOf(err) != NotAdmitted {
		t.Fatalf("acceptHello(instance that is not admitted) = %v, want a refusal with NotAdmitted", err)
	}
	if f, err := readFrame(&answer); err != nil || f.Verdict != NotAdmitted {
		t.Fatalf("verdict in the reply = %v, %v; want NotAdmitted", f.Verdict, err)
	}
}
