package lab

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"time"
	"unsafe"

	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"
)

// A probe's questions come from these addresses in turn: see judge.go, and senderMAC.
const (
	senderIPs  = 32
	senderMACs = 32
	senderIDs  = senderIPs * senderMACs
)

// A Probe asks a LAN, once a period, who has an address (ARP for IPv4, neighbour
// solicitation for IPv6), and records every answer and announcement. It works on raw
// frames, so neither its host's neighbour cache nor anyone else's has a part in it.
type Probe struct {
	host          *Host
	codec         codec
	conn          *packet.Conn
	receiver      *frameReader
	requestFrames [senderIDs][]byte // the questions
	cancel        chan struct{}
	sendWG        sync.WaitGroup
	readWG        sync.WaitGroup
	once          sync.Once
	requests      requestLog

	mu    sync.Mutex
	trace Trace // but for Asked
	err   error
}

// A codec builds questions and reads answers of one address family.
type codec interface {
	protocol() int
	request(id int) ([]byte, error)
	// parse returns the sender of a claim to the target, and the sender id that it
	// answers or -1 when it answers none of ours.
	parse(frame []byte) (mac MAC, id int, ok bool)
}

// StartProbe starts a probe for target on the host. index (0 or 1) tells apart probes
// of one address on one LAN. It ends with Close of the probe or of the lab.
func (h *Host) StartProbe(target netip.Addr, period time.Duration, index int) (*Probe, error) {
	if index < 0 || index > 1 {
		return nil, fmt.Errorf("probe on %s: index %d is neither 0 nor 1", h.Name, index)
	}
	c, frames, err := h.buildRequests(target, index)
	if err != nil {
		return nil, err
	}
	p := &Probe{
		host: h, codec: c, requestFrames: frames, cancel: make(chan struct{}),
		trace: Trace{Observer: h.Name, Target: target, Period: period},
	}
	err = h.Do(func() (err error) {
		p.conn, err = packet.Listen(h.ifi, packet.Raw, c.protocol(), nil)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("open the probe's socket on %s: %w", h.Name, err)
	}
	if p.receiver, err = newFrameReader(p.conn); err != nil {
		return nil, errors.Join(fmt.Errorf("prepare the probe's socket on %s: %w", h.Name, err), p.conn.Close())
	}
	sched := sendSchedule{period: period}
	if (index == 1) != target.Is6() { // two probes of a cluster see more if they ask in turn
		sched.offset = period / 2
	}
	newProbes, running := sendLoops.LoadOrStore(sched, make(chan *Probe, 64))
	if !running {
		go sched.sendLoop(newProbes.(chan *Probe))
	}
	p.sendWG.Add(1)
	newProbes.(chan *Probe) <- p
	p.readWG.Go(p.readLoop)
	h.lab.onClose(p.Close)
	return p, nil
}

// Close ends the probe; its trace stays. It may be called again.
func (p *Probe) Close() {
	p.once.Do(func() {
		close(p.cancel)
		p.sendWG.Wait()    // else it might be the one that closes the socket, which takes long, and the other probes would wait
		_ = p.conn.Close() // ends the reader
		p.readWG.Wait()
	})
}

// Trace returns a copy of what was recorded so far.
func (p *Probe) Trace() Trace {
	p.receiver.catchUp(Now())
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.trace
	t.Requests = p.requests.snapshot()
	t.Replies = append([]Reply(nil), t.Replies...)
	t.Announcements = append([]Announcement(nil), t.Announcements...)
	return t
}

// TraceBetween returns the part of the trace in [from, to] without copying all of it.
func (p *Probe) TraceBetween(from, to Instant) Trace {
	p.receiver.catchUp(min(to, Now()))
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.trace
	t.Requests = nil
	for n := p.requests.indexFrom(from); n < p.requests.len() && p.requests.at(n) <= to; n++ {
		t.Requests = append(t.Requests, p.requests.at(n))
	}
	t.Replies = repliesBetween(t.Replies, from, to)
	t.Announcements = slices.DeleteFunc(slices.Clone(t.Announcements), func(a Announcement) bool { return a.At < from || a.At > to })
	return t
}

// answersSlack is how far answers may be out of the order of their times of arrival.
const maxReplyReordering = time.Second

// within returns the answers that arrived in [from, to] out of those in about that order.
func repliesBetween(replies []Reply, from, to Instant) (out []Reply) {
	i, _ := slices.BinarySearchFunc(replies, from.Add(-maxReplyReordering), func(a Reply, at Instant) int { return cmp.Compare(a.At, at) })
	for _, a := range replies[i:] {
		if a.At > to.Add(maxReplyReordering) {
			break
		}
		if from <= a.At && a.At <= to {
			out = append(out, a)
		}
	}
	return out
}

// Err returns what went wrong in the probe itself, if anything: its trace is then
// no evidence.
func (p *Probe) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

func (p *Probe) setErr(err error) {
	select {
	case <-p.cancel:
		return // closing the socket under its reader is how a probe ends
	default:
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = fmt.Errorf("probe on %s for %s: %w", p.host.Name, p.trace.Target, err)
	}
}

// ask sends the next question, and reports whether the probe goes on.
func (p *Probe) sendRequest() (more bool) {
	select {
	case <-p.cancel:
	default:
		n, errno := p.requests.len(), unix.Errno(0)
		if !p.requests.add(Now()) {
			p.setErr(fmt.Errorf("asked %d times, which is all it can log", n))
		} else if err := p.receiver.raw.Control(func(fd uintptr) { errno = sendRaw(fd, p.requestFrames[n%senderIDs]) }); err != nil || errno != 0 && !isLinkDown(errno) {
			p.setErr(fmt.Errorf("send question %d: %w", n, cmp.Or(err, error(errno))))
		} else {
			return true
		}
	}
	p.sendWG.Done()
	return false
}

// A rhythm is when probes ask: whenever the clock shows a multiple of the period, and the offset more.
type sendSchedule struct{ period, offset time.Duration }

// next returns its first instant after now.
func (s sendSchedule) next() Instant {
	now := Now()
	return now.Add(s.period - time.Duration(now.Add(-s.offset))%s.period)
}

// askers has a channel for each rhythm, which takes new probes. Waking a thread costs more than a question, so all probes of
// a rhythm share one.
var sendLoops sync.Map

// askFor asks for the probes that come, from a thread of its own on one processor, ahead of ordinary
// load. A veth handles a frame on the processor that sent it, so most frames of all
// probes keep their order; the judge does not rely on it. Missed questions are not asked in a burst.
//
// Its system calls are raw ones: an ordinary one gives the goroutine's place in the
// scheduler away, and on a busy machine it takes up to a second to get one back.
func (s sendSchedule) sendLoop(newProbes <-chan *Probe) {
	runtime.LockOSThread() // never unlocked: the thread's priority must not be inherited
	prioritizeThread()
	for first := range newProbes {
		tuneRuntime(1)
		for probes := []*Probe{first}; len(probes) > 0; sleepUntil(s.next()) {
			for len(newProbes) > 0 {
				probes = append(probes, <-newProbes)
			}
			probes = slices.DeleteFunc(probes, func(p *Probe) bool { return !p.sendRequest() })
		}
		tuneRuntime(-1)
	}
}

// send sends a frame on a bound packet socket.
func sendRaw(fd uintptr, frame []byte) unix.Errno {
	_, _, errno := unix.RawSyscall6(unix.SYS_SENDTO, fd,
		uintptr(unsafe.Pointer(&frame[0])), uintptr(len(frame)), unix.MSG_DONTWAIT, 0, 0)
	return errno
}

// sleepUntil sleeps by a raw system call.
func sleepUntil(due Instant) {
	ts := unix.NsecToTimespec(int64(due))
	for errno := unix.EINTR; errno == unix.EINTR; {
		_, _, errno = unix.RawSyscall6(unix.SYS_CLOCK_NANOSLEEP, unix.CLOCK_BOOTTIME, unix.TIMER_ABSTIME, uintptr(unsafe.Pointer(&ts)), 0, 0, 0)
	}
}

// scheduler is what the running probes have changed about this process.
var runtimeTuning struct {
	sync.Mutex
	probes    int
	gcPercent int // as it was before the first
}

// moreProcs gives the process's scheduler n more places, of which each thread that asks takes one,
// and has it collect garbage seldom while probes run: a collection halts all threads,
// also these, until the last one that lost its processor has got it back.
func tuneRuntime(n int) {
	const relaxedGCPercent = 1000
	runtimeTuning.Lock()
	defer runtimeTuning.Unlock()
	runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + n)
	if runtimeTuning.probes == 0 {
		runtimeTuning.gcPercent = debug.SetGCPercent(relaxedGCPercent)
	}
	if runtimeTuning.probes += n; runtimeTuning.probes == 0 {
		debug.SetGCPercent(runtimeTuning.gcPercent)
	}
}

// carrierGone tells the errors of a host whose cable is out, which an observer sits through.
func isLinkDown(err unix.Errno) bool {
	switch err {
	case unix.ENETDOWN, unix.ENETUNREACH, unix.EHOSTUNREACH, unix.ENOBUFS, unix.ENXIO, unix.EAGAIN:
		return true
	}
	return false
}

// preferThread pins the calling thread to the first processor it may use and asks for
// the lowest real-time priority. Both only sharpen the measurement, which records what
// it missed, so refusals are left at that.
func prioritizeThread() {
	var set unix.CPUSet
	if unix.SchedGetaffinity(0, &set) == nil {
		for cpu := range 1024 {
			if set.IsSet(cpu) {
				set.Zero()
				set.Set(cpu)
				_ = unix.SchedSetaffinity(0, &set)
				break
			}
		}
	}
	attr := unix.SchedAttr{
		Size: unix.SizeofSchedAttr, Policy: unix.SCHED_FIFO, Priority: 1, Flags: unix.SCHED_FLAG_RESET_ON_FORK,
	}
	_ = unix.SchedSetAttr(0, &attr, 0)
}

func (p *Probe) readLoop() {
	p.setErr(p.receiver.forEach(func(frame []byte, at Instant) {
		if mac, id, ok := p.codec.parse(frame); ok {
			p.record(mac, id, at)
		}
	}))
}

func (p *Probe) record(mac MAC, id int, at Instant) {
	host := p.host.lab.HostByMAC(mac)
	p.mu.Lock()
	defer p.mu.Unlock()
	if id < 0 {
		p.trace.Announcements = append(p.trace.Announcements, Announcement{MAC: mac, Host: host, At: at})
		return
	}
	a := Reply{MAC: mac, Host: host, At: at, Seq: -1}
	if n, ok := p.requests.match(id, at); ok {
		a.Seq, a.Sent = n, p.requests.at(n)
	}
	p.trace.Replies = append(p.trace.Replies, a)
}
