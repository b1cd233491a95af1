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
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/token/witnesstoken"
	"github.com/quorate/quorate/internal/witness"
)

// TestWitnessRemembers checks that a witness whose disk was rolled back is rejected under its old
// identity, because it has lost votes and entries.
func TestWitnessRemembers(t *testing.T) {
	id := fsm.InstanceID{1}
	for what, tt := range map[string]struct {
		id           fsm.InstanceID
		says         peerlink.RaftPosition
		forgot       bool
		term, latest uint64
	}{
		"as much":          {id, peerlink.RaftPosition{Term: 5, Index: 70}, false, 5, 70},
		"more":             {id, peerlink.RaftPosition{Term: 6, Index: 90}, false, 6, 70},
		"an earlier term":  {id, peerlink.RaftPosition{Term: 4, Index: 90}, true, 5, 70},
		"fewer entries":    {id, peerlink.RaftPosition{Term: 5, Index: 69}, true, 5, 70},
		"damaged votes":    {id, peerlink.RaftPosition{Term: 1 << 62, Index: 90}, true, 5, 70},
		"nothing is said":  {id, peerlink.RaftPosition{}, false, 5, 70}, // while it starts: it may be a copy
		"another instance": {fsm.InstanceID{2}, peerlink.RaftPosition{Term: 1, Index: 1}, false, 5, 70},
	} {
		b := witnessClient{
			Member:    &Member{cfg: &config.Config{}, log: slog.New(slog.DiscardHandler)},
			info:      witness.RegisterResponse{Instance: id},
			highWater: raftnode.WitnessPosition{Instance: id, Term: 5, Index: 70},
		}
		err := b.rollbackChecker(tt.id)(tt.says)
		if tt.says == (peerlink.RaftPosition{}) {
			if err == nil || !strings.Contains(err.Error(), "is starting") {
				t.Errorf("%s: %v", what, err)
			}
			err = nil
		}
		if (err != nil) != tt.forgot ||
			tt.forgot && (peerlink.ReasonOf(err) != peerlink.RolledBack ||
				!strings.Contains(err.Error(), "older copy")) {
			t.Errorf("%s: %v", what, err)
		}
		if (b.rejectedID == id) != tt.forgot || b.highWater.Term != tt.term || b.highWater.Index != tt.latest {
			t.Errorf("%s: refused %s, and it is remembered that it had %+v", what, b.rejectedID.Short(), b.highWater)
		}
	}
}

// TestWitnessIsAhead checks that a host notices that its log is behind the witness's, even if the
// host failed right after the witness became a voter and has no high-water mark yet.
func TestWitnessIsAhead(t *testing.T) {
	id := fsm.InstanceID{1}
	b := witnessClient{Member: &Member{}, highWater: raftnode.WitnessPosition{Instance: id}}
	if err := b.rollbackChecker(id)(peerlink.RaftPosition{Term: 5, Index: 70}); err != nil || b.lastIndex != 70 {
		t.Errorf("the witness has 70 entries, and this host knows of %d: %v", b.lastIndex, err)
	}
}

// TestWitnessLimitsFormatVersion checks that a new cluster does not adopt a format version that its
// older witness lacks, since the witness could then never join.
func TestWitnessLimitsFormatVersion(t *testing.T) {
	line := witnesstoken.Token{Addr: netip.MustParseAddrPort("10.0.0.9:7950")}
	errSilent := errors.New("silent")
	known := witness.RegisterResponse{Instance: fsm.InstanceID{1}, Level: fsm.Level - 1}
	for what, tt := range map[string]struct {
		line  witnesstoken.Token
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

// TestWitnessNewIdentity checks that a datagram from an unknown witness identity triggers an
// immediate registration. The new identity gets no vote until the nodes accept its datagrams.
func TestWitnessNewIdentity(t *testing.T) {
	known := fsm.InstanceID{1}
	refused := fsm.InstanceID{2}
	fresh := fsm.InstanceID{3}
	for from, ask := range map[fsm.InstanceID]bool{refused: false, fresh: true} {
		b := witnessClient{
			Member:         &Member{log: slog.New(slog.DiscardHandler)},
			info:           witness.RegisterResponse{Instance: known},
			rejectedID:     refused,
			lastRegistered: time.Now(),
		}
		b.handleDatagram(election.AppendRenewal(nil, election.Renewal{
			Sender: election.Sender{From: from},
			Lease:  time.Second,
		})[0])
		if b.lastRegistered.IsZero() != ask {
			t.Errorf("instance %s speaks: it is asked at once: %v, want %v",
				from.Short(), b.lastRegistered.IsZero(), ask)
		}
	}
}

// TestWitnessGroupReportsAreIgnored checks that a witness's renewal is accepted even if it reports
// on groups, since the witness would otherwise get no vote. A witness never holds a VIP, but
// release 1c6c6ae still reports itself ineligible for groups whose health checks have no result
// there.
func TestWitnessGroupReportsAreIgnored(t *testing.T) {
	said := election.Renewal{
		Sender:  election.Sender{From: fsm.InstanceID{1}},
		Lease:   time.Second,
		Applied: 7,
		Raft:    election.RaftView{Role: election.RaftLeader, Term: 3},
		Groups:  []election.GroupState{{Group: "web", Unfit: election.UnfitCheck}},
		Sources: []netip.Addr{netip.MustParseAddr("10.0.0.3")},
		Reaches: []uint32{1},
	}
	said.List = said.Digest()
	got := sanitizeWitnessRenewal(said)
	if len(got.Groups)+len(got.Sources)+len(got.Reaches) > 0 || got.IsCompact() || got.Raft != (election.RaftView{}) {
		t.Errorf("the node takes over %+v", got)
	}
	if got.Applied != 7 || got.From != said.From {
		t.Errorf("what the witness says of itself is lost: %+v", got)
	}
}

// TestWitnessHasProblem checks that the status reports a witness with a full disk, which would
// otherwise appear healthy because it is reachable.
func TestWitnessHasProblem(t *testing.T) {
	at := netip.MustParseAddrPort("198.51.100.7:7950")
	for _, problem := range []string{"", "its disk is nearly full"} {
		b := witnessClient{
			Member: &Member{cfg: &config.Config{Witness: witnesstoken.Token{Addr: at}}},
			info:   witness.RegisterResponse{Instance: fsm.InstanceID{1}, Problem: problem},
		}
		s := nodestatus.Status{ClusterID: "01"}
		b.describe(&s)
		if s.Witness != at.String() || len(s.Problems) > 0 != (problem != "") ||
			problem != "" && !strings.Contains(s.Problems[0], problem) {
			t.Errorf("%q: the status has %q and names witness %s", problem, s.Problems, s.Witness)
		}
	}
}

// TestIsSharedWitness checks that the shared witness is recognized by its address, even before any
// contact with it.
func TestIsSharedWitness(t *testing.T) {
	n := &Member{cfg: &config.Config{Witness: witnesstoken.Token{Addr: netip.MustParseAddrPort("198.51.100.7:7950")}}}
	n.witness.Member = n
	if !n.IsSharedWitness("198.51.100.7:7950") || n.IsSharedWitness("10.0.0.1:7950") {
		t.Error("the witness counts as a node with a host, or a node as the witness")
	}
}
