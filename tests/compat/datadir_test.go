package compat

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

type stream struct{ net.Listener }

func (stream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return net.DialTimeout("tcp", string(to), timeout)
}

// A sink holds the most recently applied state.
type sink chan *fsm.State

func (s sink) Applied(a raftnode.AppliedEvent) {
	select {
	case <-s:
	default:
	}
	s <- a.State
}
func (sink) VoterSets(election.VoterLog) {}
func (sink) Leader(raftnode.LeaderInfo)  {}
func (sink) Disk(raftnode.DiskHealth)    {}

// TestFixtureDataDir starts on each release's data directory, which holds a snapshot and later log
// entries. The fixture is a single-node cluster whose group was assigned 40 times, most recently by
// entry 44.
func TestFixtureDataDir(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/*/snapshot.tar.gz")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no testdata/*/snapshot.tar.gz (error %v), want one for each release", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(filepath.Dir(file)), func(t *testing.T) {
			dir := t.TempDir()
			if out, err := exec.Command("tar", "-C", dir, "-xzf", file).CombinedOutput(); err != nil {
				t.Fatalf("unpack %s: %v\n%s", file, err, out)
			}
			d := must.Get(raftnode.OpenDataDir(dir))(t)
			defer d.Close()
			if got := d.MaxLeaseBound(); got != 1234567890 {
				t.Errorf("MaxLeaseBound() = %v, want 1.23456789s", got)
			}
			l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
			applied := make(sink, 1)
			n := must.Get(raftnode.Open(raftnode.Config{
				Dir:    d,
				Stream: stream{l},
				Sink:   applied,
				Log:    slog.New(slog.DiscardHandler),
				Self: fsm.Node{
					ID:      d.Instance(),
					Name:    "n1",
					Role:    fsm.Member,
					Address: netip.MustParseAddrPort(l.Addr().String()),
				},
			}))(t)
			ctx, cancel := context.WithCancel(t.Context())
			runErr := make(chan error, 1)
			go func() { runErr <- n.Run(ctx) }()
			for limit := time.After(time.Minute); ; {
				select {
				case s := <-applied:
					if s.Index < 44 {
						continue
					}
					a := s.Assignments["web"]
					// The initial configuration adds an event, and this start may add another.
					if a.Epoch != 44 || a.Owner != d.Instance() || s.Name != "prod" || len(s.Events) < 40 {
						t.Errorf("restored state: web has epoch %d and owner %v, cluster %q, %d events; "+
							"want 44, %v, \"prod\", at least 40", a.Epoch, a.Owner, s.Name, len(s.Events), d.Instance())
					}
				case <-limit:
					t.Error("the node did not apply its log up to entry 44 within a minute")
				}
				break
			}
			cancel()
			if err := <-runErr; err != nil {
				t.Errorf("Run() = %v after cancellation, want nil", err)
			}
		})
	}
}
