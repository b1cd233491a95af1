package cluster

import (
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/witness"
)

// A witness whose disk was replaced by an earlier copy does not count as who it was, since it has forgotten votes and entries.
func TestWitnessRemembers(t *testing.T) {
	id := fsm.InstanceID{1}
	for what, tt := range map[string]struct {
		id           fsm.InstanceID
		says         peerlink.Memory
		forgot       bool
		term, latest uint64
	}{
		"as much":          {id, peerlink.Memory{Term: 5, Index: 70}, false, 5, 70},
		"more":             {id, peerlink.Memory{Term: 6, Index: 90}, false, 6, 70},
		"an earlier term":  {id, peerlink.Memory{Term: 4, Index: 90}, true, 5, 70},
		"fewer entries":    {id, peerlink.Memory{Term: 5, Index: 69}, true, 5, 70},
		"damaged votes":    {id, peerlink.Memory{Term: 1 << 62, Index: 90}, true, 5, 70},
		"nothing is said":  {id, peerlink.Memory{}, false, 5, 70}, // while it starts: it may be a copy
		"another instance": {fsm.InstanceID{2}, peerlink.Memory{Term: 1, Index: 1}, false, 5, 70},
	} {
		b := witnessClient{Member: &Member{cfg: &config.Config{}, log: slog.New(slog.DiscardHandler)}, info: witness.RegisterResponse{Instance: id},
			highWater: raftnode.Witnessed{Instance: id, Term: 5, Index: 70}}
		err := b.rollbackChecker(tt.id)(tt.says)
		if tt.says == (peerlink.Memory{}) {
			if err == nil || !strings.Contains(err.Error(), "is starting") {
				t.Errorf("%s: %v", what, err)
			}
			err = nil
		}
		if (err != nil) != tt.forgot || tt.forgot && (peerlink.ReasonOf(err) != peerlink.RolledBack || !strings.Contains(err.Error(), "earlier copy")) {
			t.Errorf("%s: %v", what, err)
		}
		if (b.rejectedID == id) != tt.forgot || b.highWater.Term != tt.term || b.highWater.Index != tt.latest {
			t.Errorf("%s: refused %s, and it is remembered that it had %+v", what, b.rejectedID.Short(), b.highWater)
		}
	}
}

// A host may be lost right after the witness got its vote, when the witness has not shown it anything yet. It still has to notice what it lacks.
func TestWitnessIsAhead(t *testing.T) {
	id := fsm.InstanceID{1}
	b := witnessClient{Member: &Member{}, highWater: raftnode.Witnessed{Instance: id}}
	if err := b.rollbackChecker(id)(peerlink.Memory{Term: 5, Index: 70}); err != nil || b.lastIndex != 70 {
		t.Errorf("the witness has 70 entries, and this host knows of %d: %v", b.lastIndex, err)
	}
}

// A new cluster must not go by a level that its witness of an earlier version does not understand, or that could never join.
func TestWitnessLimitsFormatVersion(t *testing.T) {
	line := witness.Token{Addr: netip.MustParseAddrPort("10.0.0.9:7950")}
	errSilent := errors.New("silent")
	known := witness.RegisterResponse{Instance: fsm.InstanceID{1}, Level: fsm.Level - 1}
	for what, tt := range map[string]struct {
		line  witness.Token
		is    witness.RegisterResponse
		wrong error
		want  uint8
	}{
		"there is none":           {want: fsm.Level},
		"it was not asked yet":    {line: line},
		"it does not answer":      {line: line, wrong: errSilent, want: fsm.Level},
		"it is of an older one":   {line: line, is: known, want: fsm.Level - 1},
		"and does not answer now": {line: line, is: known, wrong: errSilent, want: fsm.Level - 1},
	} {
		b := witnessClient{Member: &Member{cfg: &config.Config{Witness: tt.line}}, info: tt.is, registerErr: tt.wrong}
		if got := b.maxFormatVersion(); got != tt.want {
			t.Errorf("%s: level %d, want %d", what, got, tt.want)
		}
	}
}

// When the witness speaks as somebody whom this node does not know, it has begun anew. It must be asked at once who it is, since it gets
// no vote before the nodes hear it.
func TestWitnessNewIdentity(t *testing.T) {
	known, refused, fresh := fsm.InstanceID{1}, fsm.InstanceID{2}, fsm.InstanceID{3}
	for from, ask := range map[fsm.InstanceID]bool{refused: false, fresh: true} {
		b := witnessClient{Member: &Member{log: slog.New(slog.DiscardHandler)}, info: witness.RegisterResponse{Instance: known}, rejectedID: refused, lastRegistered: time.Now()}
		b.handleDatagram(election.AppendRenewal(nil, election.Renewal{Sender: election.Sender{From: from}, Lease: time.Second})[0])
		if b.lastRegistered.IsZero() != ask {
			t.Errorf("instance %s speaks: it is asked at once: %v, want %v", from.Short(), b.lastRegistered.IsZero(), ask)
		}
	}
}

// A witness never holds an address. Version 1c6c6ae says all the same that it cannot hold those whose checks have no result there, and it
// must be heard nevertheless: else it gets no vote.
func TestWitnessGroupReportsAreIgnored(t *testing.T) {
	said := election.Renewal{Sender: election.Sender{From: fsm.InstanceID{1}}, Lease: time.Second, Applied: 7, Raft: election.RaftView{Role: election.RaftLeads, Term: 3},
		Groups: []election.GroupState{{Group: "web", Unfit: election.UnfitCheck}}, Sources: []netip.Addr{netip.MustParseAddr("10.0.0.3")}, Reaches: []uint32{1}}
	said.List = said.Digest()
	got := sanitizeWitnessRenewal(said)
	if len(got.Groups)+len(got.Sources)+len(got.Reaches) > 0 || got.IsBrief() || got.Raft != (election.RaftView{}) {
		t.Errorf("the node takes over %+v", got)
	}
	if got.Applied != 7 || got.From != said.From {
		t.Errorf("what the witness says of itself is lost: %+v", got)
	}
}

// A witness that is heard counts as one that may be relied on. If its disk is full, the status has to say otherwise.
func TestWitnessHasProblem(t *testing.T) {
	at := netip.MustParseAddrPort("198.51.100.7:7950")
	for _, problem := range []string{"", "its disk is nearly full"} {
		b := witnessClient{Member: &Member{cfg: &config.Config{Witness: witness.Token{Addr: at}}}, info: witness.RegisterResponse{Instance: fsm.InstanceID{1}, Problem: problem}}
		s := core.Status{ClusterID: "01"}
		b.describe(&s)
		if s.Witness != at.String() || len(s.Problems) > 0 != (problem != "") || problem != "" && !strings.Contains(s.Problems[0], problem) {
			t.Errorf("%q: the status has %q and names witness %s", problem, s.Problems, s.Witness)
		}
	}
}

// The witness has no host that could be examined. That is so before this process has heard of it too.
func TestIsSharedWitness(t *testing.T) {
	n := &Member{cfg: &config.Config{Witness: witness.Token{Addr: netip.MustParseAddrPort("198.51.100.7:7950")}}}
	n.witness.Member = n
	if !n.IsSharedWitness("198.51.100.7:7950") || n.IsSharedWitness("10.0.0.1:7950") {
		t.Error("the witness counts as a node with a host, or a node as the witness")
	}
}
