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

// A probe's requests rotate through all combinations of this many sender IP and MAC addresses. See
// judge.go and senderMAC.
const (
	senderIPs  = 32
	senderMACs = 32
	senderIDs  = senderIPs * senderMACs
)

// A Probe sends one request for a VIP per period, using ARP for IPv4 and neighbour solicitation for
// IPv6, and records every reply and announcement. It uses raw frames, so no neighbour cache affects
// its results.
type Probe struct {
	host          *Host
	codec         codec
	conn          *packet.Conn
	receiver      *frameReader
	requestFrames [senderIDs][]byte // indexed by sender ID
	cancel        chan struct{}
	sendWG        sync.WaitGroup
	readWG        sync.WaitGroup
	once          sync.Once
	requests      requestLog

	mu    sync.Mutex
	trace Trace // all fields except Requests
	err   error
}

// A codec builds requests and parses replies for one address family.
type codec interface {
	protocol() int
	request(id int) ([]byte, error)
	// parse returns the MAC address that claims the target in frame, and the sender ID of the
	// request that the frame replies to. id is -1 if the frame is not a reply to this probe.
	parse(frame []byte) (mac MAC, id int, ok bool)
}

// StartProbe starts a probe for target on the host. index is 0 or 1, and distinguishes two probes
// of the same VIP on one LAN. The probe runs until it or the lab is closed.
func (h *Host) StartProbe(target netip.Addr, period time.Duration, index int) (*Probe, error) {
	if index < 0 || index > 1 {
		return nil, fmt.Errorf("probe on %s: index %d is neither 0 nor 1", h.Name, index)
	}
	c, frames, err := h.buildRequests(target, index)
	if err != nil {
		return nil, err
	}
	p := &Probe{
		host:          h,
		codec:         c,
		requestFrames: frames,
		cancel:        make(chan struct{}),
		trace:         Trace{Observer: h.Name, Target: target, Period: period},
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
	// Interleave the probes of a cluster for better time resolution.
	if (index == 1) != target.Is6() {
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

// Close stops the probe. The trace remains available. Close is idempotent.
func (p *Probe) Close() {
	p.once.Do(func() {
		close(p.cancel)
		// Wait for the send loop, or it might do the slow final close of the socket and delay other
		// probes.
		p.sendWG.Wait()
		_ = p.conn.Close() // unblocks the read loop
		p.readWG.Wait()
	})
}

// Host returns the host on which the probe runs.
func (p *Probe) Host() *Host { return p.host }

// Target returns the address that the probe asks for.
func (p *Probe) Target() netip.Addr { return p.trace.Target }

// Trace returns a copy of everything recorded so far.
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

// TraceBetween returns the part of the trace in [from, to] without copying the whole trace.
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
	t.Announcements = slices.DeleteFunc(slices.Clone(t.Announcements), func(a Announcement) bool {
		return a.At < from || a.At > to
	})
	return t
}

// maxReplyReordering is how far recorded replies can be out of arrival order.
const maxReplyReordering = time.Second

// repliesBetween returns the replies that arrived in [from, to]. The input must be sorted by
// arrival time to within maxReplyReordering.
func repliesBetween(replies []Reply, from, to Instant) (out []Reply) {
	i, _ := slices.BinarySearchFunc(replies, from.Add(-maxReplyReordering), func(a Reply, at Instant) int {
		return cmp.Compare(a.At, at)
	})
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

// Err returns the first error of the probe itself, if any. After an error the trace is not valid
// evidence.
func (p *Probe) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

func (p *Probe) setErr(err error) {
	select {
	case <-p.cancel:
		return // errors are expected after Close
	default:
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = fmt.Errorf("probe on %s for %s: %w", p.host.Name, p.trace.Target, err)
	}
}

// sendRequest sends the next request and reports whether the probe is still running.
func (p *Probe) sendRequest() (more bool) {
	select {
	case <-p.cancel:
	default:
		err := p.sendNext()
		if err == nil {
			return true
		}
		p.setErr(err)
	}
	p.sendWG.Done()
	return false
}

// sendNext logs and sends one request. It ignores the errors of a link that is down.
func (p *Probe) sendNext() error {
	n := p.requests.len()
	if !p.requests.add(Now()) {
		return fmt.Errorf("the request log is full after %d requests", n)
	}
	var errno unix.Errno
	err := p.receiver.raw.Control(func(fd uintptr) { errno = sendRaw(fd, p.requestFrames[n%senderIDs]) })
	if err != nil || errno != 0 && !isLinkDown(errno) {
		return fmt.Errorf("send request %d: %w", n, cmp.Or(err, error(errno)))
	}
	return nil
}

// A sendSchedule defines when probes send: at every multiple of period on the clock, plus offset.
type sendSchedule struct{ period, offset time.Duration }

// next returns the first scheduled instant after now.
func (s sendSchedule) next() Instant {
	now := Now()
	return now.Add(s.period - time.Duration(now.Add(-s.offset))%s.period)
}

// sendLoops maps each sendSchedule to the channel on which its send loop accepts new probes. All
// probes with the same schedule share one thread, because waking a thread costs more than sending a
// request.
var sendLoops sync.Map

// sendLoop sends the requests of all probes received on newProbes. It runs on a dedicated thread
// that is pinned to one CPU and has real-time priority. A veth processes a frame on the sending
// CPU, so most frames stay in order across probes, although the analysis does not rely on that.
// Missed periods are skipped rather than sent in a burst.
//
// The loop uses raw system calls. An ordinary system call releases the goroutine's P in the Go
// scheduler, and on a busy machine reacquiring one can take up to a second.
func (s sendSchedule) sendLoop(newProbes <-chan *Probe) {
	// Never unlocked, so that no other goroutine inherits the thread's priority.
	runtime.LockOSThread()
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

// sendRaw sends a frame on a bound packet socket with a raw system call.
func sendRaw(fd uintptr, frame []byte) unix.Errno {
	_, _, errno := unix.RawSyscall6(unix.SYS_SENDTO, fd,
		uintptr(unsafe.Pointer(&frame[0])), uintptr(len(frame)), unix.MSG_DONTWAIT, 0, 0)
	return errno
}

// sleepUntil sleeps until due with a raw system call.
func sleepUntil(due Instant) {
	ts := unix.NsecToTimespec(int64(due))
	for errno := unix.EINTR; errno == unix.EINTR; {
		_, _, errno = unix.RawSyscall6(unix.SYS_CLOCK_NANOSLEEP, unix.CLOCK_BOOTTIME, unix.TIMER_ABSTIME,
			uintptr(unsafe.Pointer(&ts)), 0, 0, 0)
	}
}

// runtimeTuning records the Go runtime settings that running probes have changed.
var runtimeTuning struct {
	sync.Mutex
	probes    int
	gcPercent int // the value before the first probe started
}

// tuneRuntime adds n, which may be negative, to GOMAXPROCS, because each sending thread occupies
// one P. It also makes garbage collection rare while probes run. A collection stops all threads,
// including the senders, until every preempted thread has been scheduled again.
func tuneRuntime(n int) {
	const relaxedGCPercent = 1000
	runtimeTuning.Lock()
	defer runtimeTuning.Unlock()
	runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + n)
	if runtimeTuning.probes == 0 {
		runtimeTuning.gcPercent = debug.SetGCPercent(relaxedGCPercent)
	}
	runtimeTuning.probes += n
	if runtimeTuning.probes == 0 {
		debug.SetGCPercent(runtimeTuning.gcPercent)
	}
}

// isLinkDown reports whether err is a send error that occurs while the host's link is down.
// Observers ignore such errors.
func isLinkDown(err unix.Errno) bool {
	switch err {
	case unix.ENETDOWN, unix.ENETUNREACH, unix.EHOSTUNREACH, unix.ENOBUFS, unix.ENXIO, unix.EAGAIN:
		return true
	}
	return false
}

// prioritizeThread pins the calling thread to the first CPU that it may use and requests the lowest
// real-time priority. Errors are ignored, because both settings only improve precision and the
// trace shows any gaps.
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
		a.Seq = n
		a.Sent = p.requests.at(n)
	}
	p.trace.Replies = append(p.trace.Replies, a)
}
