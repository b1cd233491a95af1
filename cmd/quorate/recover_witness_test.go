package main

import (
	"crypto/ed25519"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/internal/witness"
	"github.com/quorate/quorate/tests/testutil/must"
)

// fakeWitness starts a shared witness that gives the same reply to every request.
func fakeWitness(t *testing.T, reply witness.RegisterResponse) token.Witness {
	t.Helper()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	var serving sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		serving.Wait()
	})
	serving.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			// Errors are expected, because a probe closes its connection early.
			_, _ = witness.ReadPreface(conn)
			_ = witness.ServeRegistration(conn, key, func(witness.RegisterRequest) witness.RegisterResponse { return reply })
		}
	})
	addr := netip.MustParseAddrPort(l.Addr().String())
	return token.NewWitness(addr, key.Public().(ed25519.PublicKey), token.NewTicket())
}

func TestRecoverWithSharedWitness(t *testing.T) {
	n2 := fsm.Node{ID: fsm.InstanceID{2}, Name: "n2", Address: refusingAddress(t), Role: fsm.Member}
	silent := witness.RegisterResponse{Recovery: &witness.RecoveryResponse{}}
	active := witness.RegisterResponse{Recovery: &witness.RecoveryResponse{LastSender: n2.ID, Remaining: 1}}
	for _, tt := range []struct {
		name                         string
		reply                        witness.RegisterResponse
		down, newToken, unconfigured bool
		wantCode                     int
		want                         string
	}{
		{name: "silent cluster", reply: silent, wantCode: exitOK, want: "has forgotten the old cluster"},
		{name: "running node", reply: active, wantCode: exitFailed, want: "still receives from node n2"},
		{name: "running node, and the token has an unreachable new address", reply: active, newToken: true,
			wantCode: exitFailed, want: "still receives from node n2"},
		{name: "old witness", reply: witness.RegisterResponse{Error: "invalid registration request"},
			wantCode: exitFailed, want: "upgrade the shared witness"},
		{name: "rejection", reply: witness.RegisterResponse{Recovery: silent.Recovery, Error: "different key"},
			wantCode: exitFailed, want: "rejects the recovery: different key"},
		{name: "lost witness", down: true, wantCode: exitOK, want: "still has its vote in the old cluster"},
		{name: "witness node", unconfigured: true, wantCode: exitFailed, want: "so node witness is not lost"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tok := fakeWitness(t, tt.reply)
			if tt.down {
				tok.Addr = refusingAddress(t)
			}
			file, _ := lostNode(t, n2, fsm.Node{ID: fsm.InstanceID{3}, Name: "witness", Address: tok.Addr, Role: fsm.Witness})
			if tt.newToken {
				tok.Addr = refusingAddress(t)
			}
			if !tt.unconfigured {
				text := fmt.Appendf(must.Get(os.ReadFile(file))(t), "witness: %s\n", tok)
				must.Do(t, os.WriteFile(file, text, 0o600))
			}

			code, stdout, stderr := quorate(t, "recover", "--config", file, "--yes", "n2,witness")

			if code != tt.wantCode || !strings.Contains(stdout+stderr, tt.want) {
				t.Errorf("recover: exit %d, want exit %d and %q; output:\n%s%s", code, tt.wantCode, tt.want, stdout, stderr)
			}
			_, _, stderr = quorate(t, "recover", "--config", file)
			if recovered := strings.Contains(stderr, "is the only member"); recovered != (tt.wantCode == exitOK) {
				t.Errorf("after exit %d, the node is recovered = %t; the preview prints %q", code, recovered, stderr)
			}
		})
	}
}

// TestRecoverWarnsOfUnreachableWitness checks that the operator learns of the risk while the
// recovery can still be avoided: in the preview, and before the wait.
func TestRecoverWarnsOfUnreachableWitness(t *testing.T) {
	const warning = "may still hold the VIPs"
	for _, down := range []bool{false, true} {
		tok := fakeWitness(t, witness.RegisterResponse{Recovery: &witness.RecoveryResponse{}})
		if down {
			tok.Addr = refusingAddress(t)
		}
		file, _ := lostNode(t,
			fsm.Node{ID: fsm.InstanceID{2}, Name: "n2", Address: refusingAddress(t), Role: fsm.Member},
			fsm.Node{ID: fsm.InstanceID{3}, Name: "witness", Address: tok.Addr, Role: fsm.Witness})
		text := fmt.Appendf(must.Get(os.ReadFile(file))(t), "witness: %s\n", tok)
		must.Do(t, os.WriteFile(file, text, 0o600))

		_, preview, _ := quorate(t, "recover", "--config", file)
		_, recovery, _ := quorate(t, "recover", "--config", file, "--yes", "n2,witness")

		if got := strings.Contains(preview, warning); got != down {
			t.Errorf("witness down = %t: the preview has %q = %t, want %t:\n%s", down, warning, got, down, preview)
		}
		beforeWait, _, waited := strings.Cut(recovery, "\nwaiting ")
		if got := strings.Contains(beforeWait, warning); !waited || got != down {
			t.Errorf("witness down = %t: the output before the wait has %q = %t, want %t:\n%s",
				down, warning, got, down, recovery)
		}
	}
}
