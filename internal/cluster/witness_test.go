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
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/internal/witness"
)

// TestWitnessRemembers checks that a witness whose disk was rolled back is rejected under its old
// identity, because it has lost votes and entries.
func TestWitnessRemembers(t *testing.T) {
	id := fsm.InstanceID{1}
	for what, tt := range map[string]struct {
		id           fsm.InstanceID
		reported     peerlink.RaftPosition
		rolledBack   bool
		term, latest uint64
	}{
		"same position":    {id, peerlink.RaftPosition{Term: 5, Index: 70}, false, 5, 70},
		"later position":   {id, peerlink.RaftPosition{Term: 6, Index: 90}, false, 6, 70},
		"an earlier term":  {id, peerlink.RaftPosition{Term: 4, Index: 90}, true, 5, 70},
		"fewer entries":    {id, peerlink.RaftPosition{Term: 5, Index: 69}, true, 5, 70},
		"implausible term": {id, peerlink.RaftPosition{Term: 1 << 62, Index: 90}, true, 5, 70},
		"zero position":    {id, peerlink.RaftPosition{}, false, 5, 70}, // the witness is starting
		"another instance": {fsm.InstanceID{2}, peerlink.RaftPosition{Term: 1, Index: 1}, false, 5, 70},
	} {
		w := witnessClient{
			Member:    &Member{cfg: &config.Config{}, log: slog.New(slog.DiscardHandler)},
			info:      witness.RegisterResponse{Instance: id},
			highWater: raftnode.WitnessPosition{Instance: id, Term: 5, Index: 70},
		}
		err := w.rollbackChecker(tt.id)(tt.reported)
		if tt.reported == (peerlink.RaftPosition{}) {
			if err == nil || !strings.Contains(err.Error(), "is starting") {
				t.Errorf("%s: rollback check = %v, want an \"is starting\" error", what, err)
			}
			err = nil
		}
		if (err != nil) != tt.rolledBack ||
			tt.rolledBack && (peerlink.ReasonOf(err) != peerlink.PeerDiskRolledBack ||
				!strings.Contains(err.Error(), "older copy")) {
			t.Errorf("%s: rollback check = %v, want a PeerDiskRolledBack refusal: %v", what, err, tt.rolledBack)
		}
		if (w.rejectedID == id) != tt.rolledBack || w.highWater.Term != tt.term || w.highWater.Index != tt.latest {
			t.Errorf("%s: rejected instance = %s and high-water mark = %+v, want rejected: %v, term %d and index %d",
				what, w.rejectedID.Short(), w.highWater, tt.rolledBack, tt.term, tt.latest)
		}
	}
}

// TestWitnessIsAhead checks that a host notices that its log is behind the witness's, even if the
// host failed right after the witness became a voter and has no high-water mark yet.
func TestWitnessIsAhead(t *testing.T) {
	id := fsm.InstanceID{1}
	w := witnessClient{Member: &Member{}, highWater: raftnode.WitnessPosition{Instance: id}}
	if err := w.rollbackChecker(id)(peerlink.RaftPosition{Term: 5, Index: 70}); err != nil || w.lastIndex != 70 {
		t.Errorf("rollback check without a high-water mark records index %d and returns %v, want 70 and nil",
			w.lastIndex, err)
	}
}

// TestWitnessLimitsFormatVersion checks that a new cluster does not adopt a format version that its
// older witness lacks, since the witness could then never join.
func TestWitnessLimitsFormatVersion(t *testing.T) {
	tok := token.Witness{Addr: netip.MustParseAddrPort("10.0.0.9:7950")}
	errSilent := errors.New("silent")
	known := witness.RegisterResponse{Instance: fsm.InstanceID{1}, Level: fsm.Level - 1}
	for what, tt := range map[string]struct {
		token token.Witness
		info  witness.RegisterResponse
		err   error
		want  uint8
	}{
		"no witness":                     {want: fsm.Level},
		"not registered yet":             {token: tok},
		"unreachable":                    {token: tok, err: errSilent, want: fsm.Level},
		"older witness":                  {token: tok, info: known, want: fsm.Level - 1},
		"older witness, now unreachable": {token: tok, info: known, err: errSilent, want: fsm.Level - 1},
	} {
		w := witnessClient{Member: &Member{cfg: &config.Config{Witness: tt.token}}, info: tt.info, registerErr: tt.err}
		if got := w.maxFormatVersion(); got != tt.want {
			t.Errorf("%s: maxFormatVersion() = %d, want %d", what, got, tt.want)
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
		w := witnessClient{
			Member:         &Member{log: slog.New(slog.DiscardHandler)},
			info:           witness.RegisterResponse{Instance: known},
			rejectedID:     refused,
			lastRegistered: time.Now(),
		}
		w.handleDatagram(election.AppendRenewal(nil, election.Renewal{
			Sender: election.Sender{From: from},
			Lease:  time.Second,
		})[0])
		if w.lastRegistered.IsZero() != ask {
			t.Errorf("after a datagram from instance %s, a registration is due: %v, want %v",
				from.Short(), w.lastRegistered.IsZero(), ask)
		}
	}
}

// TestWitnessGroupReportsAreIgnored checks that a witness's renewal is accepted even if it reports
// on groups, since the witness would otherwise get no vote. A witness never holds a VIP, but
// release 1c6c6ae still reports itself ineligible for groups whose health checks have no result
// there.
func TestWitnessGroupReportsAreIgnored(t *testing.T) {
	renewal := election.Renewal{
		Sender:  election.Sender{From: fsm.InstanceID{1}},
		Lease:   time.Second,
		Applied: 7,
		Raft:    election.RaftView{Role: election.RaftLeader, Term: 3},
		Groups:  []election.GroupState{{Group: "web", Unfit: election.UnfitCheckFailed}},
		Sources: []netip.Addr{netip.MustParseAddr("10.0.0.3")},
		Reaches: []uint32{1},
	}
	renewal.List = renewal.Digest()
	got := sanitizeWitnessRenewal(renewal)
	if len(got.Groups)+len(got.Sources)+len(got.Reaches) > 0 || got.IsCompact() || got.Raft != (election.RaftView{}) {
		t.Errorf("sanitizeWitnessRenewal() = %+v, want no groups, sources, LANs, digest or claim to leadership", got)
	}
	if got.Applied != 7 || got.From != renewal.From {
		t.Errorf("sanitizeWitnessRenewal() = %+v, want the sender and the applied index 7 kept", got)
	}
}

// TestWitnessHasProblem checks that the status reports a witness with a full disk, which would
// otherwise appear healthy because it is reachable.
func TestWitnessHasProblem(t *testing.T) {
	at := netip.MustParseAddrPort("198.51.100.7:7950")
	for _, problem := range []string{"", "its disk is nearly full"} {
		w := witnessClient{
			Member: &Member{cfg: &config.Config{Witness: token.Witness{Addr: at}}},
			info:   witness.RegisterResponse{Instance: fsm.InstanceID{1}, Level: fsm.Level, Problem: problem},
		}
		s := nodestatus.Status{ClusterID: "01", Witness: at.String()}
		w.describeRegistration(&s)
		if len(s.Problems) > 0 != (problem != "") || problem != "" && !strings.Contains(s.Problems[0], problem) {
			t.Errorf("describeRegistration() with the witness problem %q gives problems %q, want only that problem",
				problem, s.Problems)
		}
	}
}

// TestIsSharedWitness checks that the shared witness is recognized by its address, even before any
// contact with it.
func TestIsSharedWitness(t *testing.T) {
	m := &Member{cfg: &config.Config{Witness: token.Witness{Addr: netip.MustParseAddrPort("198.51.100.7:7950")}}}
	m.witness.Member = m
	if !m.IsSharedWitness("198.51.100.7:7950") || m.IsSharedWitness("10.0.0.1:7950") {
		t.Errorf("IsSharedWitness() = %v for the witness and %v for a member, want true and false",
			m.IsSharedWitness("198.51.100.7:7950"), m.IsSharedWitness("10.0.0.1:7950"))
	}
}
