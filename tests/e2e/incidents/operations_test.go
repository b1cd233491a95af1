package incidents

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vipctl/hello"
)

// An operation is something that operators do to a healthy cluster.
type operation struct {
	name     string
	do       func(*site)
	maxMoves int // how often the VIP may pass from one node to another
	// truths lists the codes of the findings that are true at some time during the operation.
	truths []nodestatus.Code
}

var (
	// whileMoving is true between two owners.
	whileMoving = []nodestatus.Code{"owner-not-serving"}
	// whileStarting is true until a new or restarted node is a ready voter.
	whileStarting = []nodestatus.Code{"starting", "not-formed", "no-quorum", "no-leader", "joining", "not-ready",
		"voters", "voters-missing", "witness", "standby", "vip-unknown", "new-group"}
	whileRestarting = slices.Concat(whileStarting, whileMoving, []nodestatus.Code{"daemon-stopping", "node-silent"})
)

// operations run in this order on one cluster.
var operations = []operation{
	{"first start", (*site).start, 0, whileStarting},
	{"move", (*site).moveAway, 1, whileMoving},
	{"drain", (*site).drainOwner, 1, append([]nodestatus.Code{"standby"}, whileMoving...)},
	{"rolling restart", (*site).restartInTurn, 1, whileRestarting},
	{"reboot and failback", (*site).rebootOwner, 2, whileRestarting},
	{"key rotation", (*site).rotateKey, 0, []nodestatus.Code{nodestatus.CodeKeyRotationPending}},
	{"join", (*site).join, 0, whileStarting},
	{"removal", (*site).removeLast, 0, []nodestatus.Code{"removed"}},
	{"cold start", (*site).coldStart, 0, whileRestarting},
}

func (s *site) owner() *host {
	name := s.hosts[0].status().VIPs[0].Owner
	owner, _ := slicesx.Find(s.hosts, func(h *host) bool { return h.Name == name })
	return owner
}

func (s *site) moveAway() {
	owner := s.owner()
	owner.mustRun("move", "web", owner.peer().Name)
}

func (s *site) drainOwner() { s.owner().whileDrained(func() { time.Sleep(pollInterval) }) }

func (h *host) whileDrained(do func()) {
	h.mustRun("drain", h.Name)
	do()
	h.mustRun("undrain", h.Name)
}

// restartInTurn restarts the standbys, and then the owner.
func (s *site) restartInTurn() {
	owner := s.owner()
	for _, h := range append(slicesx.Difference(s.hosts, []*host{owner}), owner) {
		h.awaitSafeToStop()
		h.whileDrained(func() {
			h.restart()
			h.awaitSafeToStop()
		})
	}
}

// rebootOwner keeps the owner away until the standby has given up on its hellos, and then moves the VIP back.
func (s *site) rebootOwner() {
	owner := s.owner()
	owner.stop()
	time.Sleep(2 * hello.LostAfter)
	owner.start()
	owner.awaitSafeToStop()
	owner.mustRun("move", "web", owner.Name)
}

func (s *site) rotateKey() {
	s.hosts[0].mustRun("keys", "rotate")
	s.key = string(must.Get(os.ReadFile(s.hosts[0].path("cluster.key")))(s.t))
}

func (s *site) join() { s.addNode().start() }

func (s *site) removeLast() {
	last := s.hosts[len(s.hosts)-1]
	s.hosts = s.hosts[:len(s.hosts)-1]
	s.hosts[0].mustRun("drain", last.Name)
	s.hosts[0].mustRun("remove", last.Name)
	last.stop()
}

func (s *site) coldStart() {
	for _, h := range s.hosts {
		h.must(h.daemon.Freeze()) // so that none takes over from another
	}
	for _, h := range s.hosts {
		h.must(h.daemon.Kill())
	}
	if s.witness != nil {
		s.witness.must(s.witness.daemon.Kill())
	}
	time.Sleep(pollInterval)
	s.start()
}

// An observation is what the nodes have reported during an operation.
type observation struct {
	findings map[nodestatus.Code]string // one example of each
	owners   map[uint64]string          // by epoch
}

// sample adds the status of each node that responds. It bypasses the command, which takes too long to start.
func (o observation) sample(s *site) {
	for n := range s.nodes + 1 { // one node joins
		var st nodestatus.Status
		socket := filepath.Join(s.lab.Dir(), fmt.Sprint("n", n+1), "socket")
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
		err := lab.GetJSON(ctx, socket, "/v1/status", &st)
		cancel()
		if err != nil {
			continue
		}
		for _, f := range diagnose.Findings(st) {
			o.findings[f.Code] = fmt.Sprintf("%s at %s: %s", st.Node, time.Now().Format(time.StampMilli), f.Message)
		}
		for _, v := range st.VIPs {
			if v.State == nodestatus.GroupActive {
				o.owners[v.Epoch] = st.Node
			}
			if v.Forecast != nil && v.Forecast.IfFails.Result == nodestatus.ResultUnhealthy {
				o.findings["unhealthy-successor"] = st.Node + ": " + v.Forecast.IfFails.Reason
			}
		}
	}
}

// observe runs an operation, and samples the nodes until the cluster is healthy again.
func (s *site) observe(op operation) observation {
	o := observation{map[nodestatus.Code]string{}, map[uint64]string{}}
	o.sample(s)
	ctx, cancel := context.WithCancel(s.t.Context())
	var sampler sync.WaitGroup
	defer sampler.Wait()
	defer cancel()
	sampler.Go(func() {
		for syncx.Sleep(ctx, 100*time.Millisecond) {
			o.sample(s)
		}
	})
	op.do(s)
	s.awaitOK()
	time.Sleep(2 * pollInterval) // reports of other nodes arrive late
	return o
}

// violations returns what the operation should not have caused.
func (o observation) violations(op operation) (all []string) {
	for code, example := range o.findings {
		if !slices.Contains(op.truths, code) {
			all = append(all, fmt.Sprintf("%s: false finding %s on %s", op.name, code, example))
		}
	}
	owners := slices.Compact(slicesx.Map(slices.Sorted(maps.Keys(o.owners)), func(e uint64) string { return o.owners[e] }))
	if len(owners)-1 > op.maxMoves {
		all = append(all, fmt.Sprintf("%s: the owners were %v, want at most %d moves", op.name, owners, op.maxMoves))
	}
	return all
}

// TestRoutineOperations checks that routine operations report no fault that does not exist, and cause no
// needless move.
func TestRoutineOperations(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, sh := range shapes {
		t.Run(sh.name, func(t *testing.T) {
			t.Parallel()
			eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) {
				s := newSite(t, sh)
				judge := must.Get(s.lab.AddHost("judge", 102))(t)
				lab.ForbidTwoOwners(t, must.Get(judge.StartProbe(lab.VIP4.Addr(), lab.DefaultPeriod, 0))(t))
				var violations []string
				for _, op := range operations {
					violations = append(violations, s.observe(op).violations(op)...)
				}
				if len(violations) > 0 { // a stall of the machine is a real fault
					retry("%s", strings.Join(violations, "\n"))
				}
			})
		})
	}
}
