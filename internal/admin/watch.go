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
	readyAfter, readyTime = 200 * time.Millisecond, 2 * time.Second
	// A watch ends early when a new owner has answered for steadyFor without a break that is longer than steadyGap.
	steadyFor, steadyGap = time.Second, 100 * time.Millisecond
	// watchPoll is the time between two looks at the cluster.
	watchPoll = 25 * time.Millisecond
	// dieAfter is how long a node that kills itself waits, so that its answer can leave.
	dieAfter = 50 * time.Millisecond
)

// errWatching means that this node is measuring for another one.
var errWatching = errors.New("a quorate doctor or another quorate try is at work; try again in some seconds")

// A tryQuestion asks a node to do one of its parts in a fault on purpose.
type tryQuestion struct {
	Seat   *trySeat   `json:"seat,omitempty"`   // from where it would ask
	Watch  *tryWatch  `json:"watch,omitempty"`  // it has to ask for the address, and to answer when that has begun
	Result *tryResult `json:"result,omitempty"` // what it has seen, when that is over
	Die    *tryDie    `json:"die,omitempty"`
	Ails   string     `json:"ails,omitempty"` // the group of which to say what speaks against this node
}

type trySeat struct {
	Group string `json:"group"`
}

type tryWatch struct {
	Nonce uint64 `json:"nonce"`
	Group string `json:"group"`
	Epoch uint64 `json:"epoch"` // before the fault
	ForMS int64  `json:"for_ms"`
}

func (w tryWatch) lasts() time.Duration { return time.Duration(w.ForMS) * time.Millisecond }

type tryResult struct {
	Nonce uint64 `json:"nonce"`
	Stop  bool   `json:"stop,omitempty"` // end it now
}

// A tryDie makes the owner of a group under that epoch kill itself.
type tryDie struct {
	Group string `json:"group"`
	Epoch uint64 `json:"epoch"`
	By    string `json:"by"` // user@node
}

type tryReply struct {
	MAC  string      `json:"mac,omitempty"`
	Seen *drill.Seen `json:"seen,omitempty"`
	Own  bool        `json:"own,omitempty"` // it has become the owner, and cannot tell
	Ails []string    `json:"ails,omitempty"`
}

// Faults are caused on purpose, to see their effect.
type Faults struct {
	*Node
	kill func()                // kills this process
	last atomic.Pointer[watch] // the last one for which this node was asked
}

// NewFaults returns the faults of a node.
func NewFaults(n *Node) *Faults {
	return &Faults{Node: n, kill: func() { _ = unix.Kill(unix.Getpid(), unix.SIGKILL) }} // this cannot fail for the own process
}

// Run ends the last watch when ctx ends.
func (n *Faults) Run(ctx context.Context) error {
	<-ctx.Done()
	if w := n.last.Load(); w != nil {
		w.stop()
		<-w.done
	}
	return nil
}

// answer does this node's part in a fault.
func (n *Faults) answer(ctx context.Context, q tryQuestion) (tryReply, error) {
	switch {
	case n.Shadow:
		return tryReply{}, errShadow
	case q.Ails != "":
		st, err := n.Agent.Status(ctx)
		v := api.GroupOf(st, q.Ails)
		return tryReply{Ails: slices.Concat(v.FailingWhy, v.Lowered)}, err
	case q.Seat != nil:
		_, l, err := n.seatFor(q.Seat.Group)
		return tryReply{MAC: l.MAC.String()}, err
	case q.Watch != nil:
		return tryReply{}, n.watch(ctx, *q.Watch)
	case q.Result != nil:
		return n.result(ctx, *q.Result)
	case q.Die != nil:
		return tryReply{}, n.die(ctx, *q.Die)
	}
	return tryReply{}, errors.New("the question asks for nothing that this version knows")
}

// Explain says why a group is where it is. The nodes tell each other in their renewals that a check fails, and not which one, so the owner and
// those that fail one are asked for that.
func (n *Faults) Explain(ctx context.Context, group string) (fsm.Explanation, error) {
	e, err := n.Agent.Explain(ctx, group)
	if err != nil {
		return e, err
	}
	t := &trial{Faults: n}
	t.st, err = n.Agent.Status(ctx)
	short, cancel := context.WithTimeout(ctx, seatTime)
	defer cancel()
	each(t.st.Members, func(m core.MemberStatus) {
		i := slices.IndexFunc(e.Candidates, func(c fsm.Candidate) bool { return c.Name == m.Name })
		if i < 0 || !m.Alive || m.Name != e.Owner && !strings.Contains(strings.Join(e.Candidates[i].Why, ""), "check") {
			return
		}
		if reply, err := t.ask(short, m, tryQuestion{Ails: group}); err == nil { // an earlier version does not know the question
			e.Candidates[i].Why = append(e.Candidates[i].Why, reply.Ails...)
		}
	})
	return e, err
}

// seatFor returns a group's first address, and the device of this host on its LAN.
func (n *Faults) seatFor(group string) (addr netip.Addr, l kernel.LinkInfo, err error) {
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
func (n *Faults) die(ctx context.Context, q tryDie) error {
	st, err := n.Agent.Status(ctx)
	if err != nil {
		return err
	}
	if v := api.GroupOf(st, q.Group); v.Owner != st.Node || v.Epoch != q.Epoch {
		return fmt.Errorf("%s has changed hands: its owner is %q by epoch %d now, and the fault was for the owner by epoch %d", q.Group, v.Owner, v.Epoch, q.Epoch)
	}
	n.Log.Warn("this daemon kills itself: a fault on purpose was asked for", "group", q.Group, "by", q.By)
	time.AfterFunc(dieAfter, n.kill)
	return nil
}

// A watch asks who has an address, from before a fault until its result was fetched.
type watch struct {
	tryWatch
	begun time.Time
	until time.Time     // when it is over at the latest; valid when the address was answered
	stop  func()        // ends the watch; any goroutine may call it
	done  chan struct{} // closed when the watch is over
	err   error         // why it could not go on; written before that

	mu     sync.Mutex
	record drill.Record
}

// watch begins a watch, and returns when its address is answered.
func (n *Faults) watch(ctx context.Context, q tryWatch) error {
	addr, l, err := n.seatFor(q.Group)
	if err != nil {
		return err
	}
	if err := api.CheckTry(q.lasts()); err != nil {
		return err
	}
	if !n.measuring.TryLock() { // the questions of the doctor, and the answers to them, look the same
		return errWatching
	}
	within, stop := context.WithTimeout(context.WithoutCancel(ctx), readyTime+q.lasts())
	w := &watch{tryWatch: q, begun: time.Now(), stop: stop, done: make(chan struct{})}
	go func() {
		defer n.measuring.Unlock()
		defer close(w.done)
		w.err = lan.Of(n.Kernel).Inquire(within, l.Name, addr, drill.Every, w.asked, w.answered)
	}()
	for range syncx.Every(ctx, watchPoll) {
		if w.taken().Steady(readyAfter, steadyGap) {
			w.until = time.Now().Add(q.lasts())
			n.last.Store(w)
			return nil
		}
		if time.Since(w.begun) > readyTime {
			break
		}
	}
	stop()
	<-w.done
	return cmp.Or(w.err, ctx.Err(), fmt.Errorf("nobody answers steadily for %s on %s, even before the fault", addr, l.Name))
}

// result returns what was seen, when another owner has answered for long enough, this node is the owner, or the time is over.
func (n *Faults) result(ctx context.Context, q tryResult) (none tryReply, err error) {
	w := n.last.Load()
	if w == nil || w.Nonce != q.Nonce {
		return none, errors.New("this node does not watch that, or has watched something else since")
	}
	own, opened := false, time.Now() // when the new owner was first known to hold the group
	for !q.Stop && !own && time.Now().Before(w.until) && !(time.Since(opened) > steadyFor && w.taken().Steady(steadyFor, steadyGap)) {
		st, err := n.Agent.Status(ctx)
		if err != nil {
			return none, err
		}
		v := api.GroupOf(st, w.Group)
		if v.Epoch == w.Epoch || !v.Open {
			opened = time.Now()
		}
		own = v.Epoch != w.Epoch && v.Owner == st.Node
		if !syncx.After(ctx, watchPoll) {
			return none, ctx.Err()
		}
	}
	w.stop()
	<-w.done
	record := w.taken()
	if len(record.Answers) == maxAnswers {
		return none, fmt.Errorf("more than %d answers came: something floods the LAN with them", maxAnswers)
	}
	return tryReply{Seen: new(drill.Judge(record)), Own: own}, w.err
}

func (w *watch) asked(at time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.record.Asked = append(w.record.Asked, at.Sub(w.begun))
}

// maxAnswers is more than three nodes that ask and a second owner can cause.
const maxAnswers = 20_000

func (w *watch) answered(at time.Time, mac net.HardwareAddr) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.record.Answers) < maxAnswers {
		w.record.Answers = append(w.record.Answers, drill.Answer{At: at.Sub(w.begun), MAC: mac.String()})
	}
}

// taken returns what was recorded so far.
func (w *watch) taken() drill.Record {
	w.mu.Lock()
	defer w.mu.Unlock()
	return drill.Record{Asked: slices.Clone(w.record.Asked), Answers: slices.Clone(w.record.Answers)}
}
