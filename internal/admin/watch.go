package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/doctor/drill"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/lan"
)

const (
	// A watch is ready when its address was answered for readyAfter. If that is not so within readyTime, it fails.
	probeReadyAfter, probeReadyTimeout = 200 * time.Millisecond, 2 * time.Second
	// A watch ends early when a new owner has answered for steadyFor without a break that is longer than steadyGap.
	steadyDuration, maxSteadyGap = time.Second, 100 * time.Millisecond
	// watchPoll is the time between two looks at the cluster.
	drillPollInterval = 25 * time.Millisecond
	// dieAfter is how long a node that kills itself waits, so that its answer can leave.
	killDelay = 50 * time.Millisecond
)

// errWatching means that this node is measuring for another one.
var errDrillBusy = errors.New("a quorate doctor or another quorate try is at work; try again in some seconds")

// A tryQuestion asks a node to do one of its parts in a fault on purpose.
type drillRequest struct {
	Locate        *locateRequest      `json:"seat,omitempty"`   // from where it would ask
	Start         *startProbeRequest  `json:"watch,omitempty"`  // it has to ask for the address, and to answer when that has begun
	Result        *probeResultRequest `json:"result,omitempty"` // what it has seen, when that is over
	Kill          *killRequest        `json:"die,omitempty"`
	HealthOfGroup string              `json:"ails,omitempty"` // the group of which to say what speaks against this node
}

type locateRequest struct {
	Group string `json:"group"`
}

type startProbeRequest struct {
	Nonce      uint64 `json:"nonce"`
	Group      string `json:"group"`
	Epoch      uint64 `json:"epoch"` // before the fault
	DurationMS int64  `json:"for_ms"`
}

func (w startProbeRequest) duration() time.Duration {
	return time.Duration(w.DurationMS) * time.Millisecond
}

type probeResultRequest struct {
	Nonce uint64 `json:"nonce"`
	Stop  bool   `json:"stop,omitempty"` // end it now
}

// A tryDie makes the owner of a group under that epoch kill itself.
type killRequest struct {
	Group string `json:"group"`
	Epoch uint64 `json:"epoch"`
	By    string `json:"by"` // user@node
}

type drillReply struct {
	MAC            string          `json:"mac,omitempty"`
	Seen           *drill.Analysis `json:"seen,omitempty"`
	BecameOwner    bool            `json:"own,omitempty"` // it has become the owner, and cannot tell
	HealthProblems []string        `json:"ails,omitempty"`
}

// Faults are caused on purpose, to see their effect.
type Drills struct {
	*Node
	kill      func()                   // kills this process
	lastProbe atomic.Pointer[vipProbe] // the last one for which this node was asked
}

// NewFaults returns the faults of a node.
func NewDrills(n *Node) *Drills {
	return &Drills{Node: n, kill: func() { _ = unix.Kill(unix.Getpid(), unix.SIGKILL) }} // this cannot fail for the own process
}

// Run ends the last watch when ctx ends.
func (n *Drills) Run(ctx context.Context) error {
	<-ctx.Done()
	if w := n.lastProbe.Load(); w != nil {
		w.stop()
		<-w.done
	}
	return nil
}

// answer does this node's part in a fault.
func (n *Drills) handleRequest(ctx context.Context, q drillRequest) (drillReply, error) {
	switch {
	case n.Shadow:
		return drillReply{}, errShadow
	case q.HealthOfGroup != "":
		st, err := n.Agent.Status(ctx)
		v := api.FindGroup(st, q.HealthOfGroup)
		return drillReply{HealthProblems: slices.Concat(v.FailingReasons, v.FailingWeighted)}, err
	case q.Locate != nil:
		_, l, err := n.probeTarget(q.Locate.Group)
		return drillReply{MAC: l.MAC.String()}, err
	case q.Start != nil:
		return drillReply{}, n.startProbe(ctx, *q.Start)
	case q.Result != nil:
		return n.waitForProbeResult(ctx, *q.Result)
	case q.Kill != nil:
		return drillReply{}, n.killSelf(ctx, *q.Kill)
	}
	return drillReply{}, errors.New("the question asks for nothing that this version knows")
}

// Explain says why a group is where it is. The nodes tell each other in their renewals that a check fails, and not which one, so the owner and
// those that fail one are asked for that.
func (n *Drills) Explain(ctx context.Context, group string) (fsm.Explanation, error) {
	e, err := n.Agent.Explain(ctx, group)
	if err != nil {
		return e, err
	}
	t := &drillRun{Drills: n}
	t.st, err = n.Agent.Status(ctx)
	queryCtx, cancel := context.WithTimeout(ctx, peerQueryTimeout)
	defer cancel()
	forEachParallel(t.st.Members, func(m core.MemberStatus) {
		i := slices.IndexFunc(e.Candidates, func(c fsm.Candidate) bool { return c.Name == m.Name })
		if i < 0 || !m.Alive || m.Name != e.Owner && !strings.Contains(strings.Join(e.Candidates[i].Why, ""), "check") {
			return
		}
		if reply, err := t.callMember(queryCtx, m, drillRequest{HealthOfGroup: group}); err == nil { // an earlier version does not know the question
			e.Candidates[i].Why = append(e.Candidates[i].Why, reply.HealthProblems...)
		}
	})
	return e, err
}

// seatFor returns a group's first address, and the device of this host on its LAN.
func (n *Drills) probeTarget(group string) (addr netip.Addr, l kernel.LinkInfo, err error) {
	doc := n.Document()
	g, ok := doc.Group(group)
	if !ok {
		return addr, l, fsm.UnknownGroup(doc, group)
	}
	addr = g.Addresses[0].Addr()
	name := g.DeviceOf(addr)
	if l, err = n.Kernel.Link(name); name != "" && !errors.Is(err, kernel.ErrNoLink) {
		return addr, l, err
	}
	if name, err = n.Kernel.LinkFor(addr); err == nil { // a witness may have other names for its devices
		l, err = n.Kernel.Link(name)
	}
	return addr, l, err
}

// die makes this daemon kill itself at once. So only the fence and the voters protect the address, as after any other sudden end.
func (n *Drills) killSelf(ctx context.Context, q killRequest) error {
	st, err := n.Agent.Status(ctx)
	if err != nil {
		return err
	}
	if v := api.FindGroup(st, q.Group); v.Owner != st.Node || v.Epoch != q.Epoch {
		return fmt.Errorf("%s has changed hands: its owner is %q by epoch %d now, and the fault was for the owner by epoch %d", q.Group, v.Owner, v.Epoch, q.Epoch)
	}
	n.Log.Warn("this daemon kills itself: a fault on purpose was asked for", "group", q.Group, "by", q.By)
	time.AfterFunc(killDelay, n.kill)
	return nil
}

// A watch asks who has an address, from before a fault until its result was fetched.
type vipProbe struct {
	startProbeRequest
	started  time.Time
	deadline time.Time     // when it is over at the latest; valid when the address was answered
	stop     func()        // ends the watch; any goroutine may call it
	done     chan struct{} // closed when the watch is over
	err      error         // why it could not go on; written before that

	mu     sync.Mutex
	record drill.Record
}

// watch begins a watch, and returns when its address is answered.
func (n *Drills) startProbe(ctx context.Context, q startProbeRequest) error {
	addr, l, err := n.probeTarget(q.Group)
	if err != nil {
		return err
	}
	if err := api.ValidateTryDuration(q.duration()); err != nil {
		return err
	}
	if !n.measureMu.TryLock() { // the questions of the doctor, and the answers to them, look the same
		return errDrillBusy
	}
	probeCtx, stop := context.WithTimeout(context.WithoutCancel(ctx), probeReadyTimeout+q.duration())
	w := &vipProbe{startProbeRequest: q, started: time.Now(), stop: stop, done: make(chan struct{})}
	go func() {
		defer n.measureMu.Unlock()
		defer close(w.done)
		w.err = lan.Of(n.Kernel).Inquire(probeCtx, l.Name, addr, drill.RequestInterval, w.recordRequest, w.recordReply)
	}()
	for range syncx.Ticks(ctx, drillPollInterval) {
		if w.snapshot().IsSteady(probeReadyAfter, maxSteadyGap) {
			w.deadline = time.Now().Add(q.duration())
			n.lastProbe.Store(w)
			return nil
		}
		if time.Since(w.started) > probeReadyTimeout {
			break
		}
	}
	stop()
	<-w.done
	return cmp.Or(w.err, ctx.Err(), fmt.Errorf("nobody answers steadily for %s on %s, even before the fault", addr, l.Name))
}

// result returns what was seen, when another owner has answered for long enough, this node is the owner, or the time is over.
func (n *Drills) waitForProbeResult(ctx context.Context, q probeResultRequest) (none drillReply, err error) {
	w := n.lastProbe.Load()
	if w == nil || w.Nonce != q.Nonce {
		return none, errors.New("this node does not watch that, or has watched something else since")
	}
	becameOwner, opened := false, time.Now() // when the new owner was first known to hold the group
	for !q.Stop && !becameOwner && time.Now().Before(w.deadline) && !(time.Since(opened) > steadyDuration && w.snapshot().IsSteady(steadyDuration, maxSteadyGap)) {
		st, err := n.Agent.Status(ctx)
		if err != nil {
			return none, err
		}
		v := api.FindGroup(st, w.Group)
		if v.Epoch == w.Epoch || !v.Open {
			opened = time.Now()
		}
		becameOwner = v.Epoch != w.Epoch && v.Owner == st.Node
		if !syncx.Sleep(ctx, drillPollInterval) {
			return none, ctx.Err()
		}
	}
	w.stop()
	<-w.done
	record := w.snapshot()
	if len(record.Replies) == maxProbeReplies {
		return none, fmt.Errorf("more than %d answers came: something floods the LAN with them", maxProbeReplies)
	}
	return drillReply{Seen: new(drill.Analyze(record)), BecameOwner: becameOwner}, w.err
}

func (w *vipProbe) recordRequest(at time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.record.Requests = append(w.record.Requests, at.Sub(w.started))
}

// maxAnswers is more than three nodes that ask and a second owner can cause.
const maxProbeReplies = 20_000

func (w *vipProbe) recordReply(at time.Time, mac net.HardwareAddr) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.record.Replies) < maxProbeReplies {
		w.record.Replies = append(w.record.Replies, drill.Reply{At: at.Sub(w.started), MAC: mac.String()})
	}
}

// taken returns what was recorded so far.
func (w *vipProbe) snapshot() drill.Record {
	w.mu.Lock()
	defer w.mu.Unlock()
	return drill.Record{Requests: slices.Clone(w.record.Requests), Replies: slices.Clone(w.record.Replies)}
}
