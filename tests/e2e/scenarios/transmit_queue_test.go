package scenarios

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// limitRate limits the host's eth0 to 20 Mbit/s. Excess frames are queued for up to 150 ms.
func limitRate(t *testing.T, h *lab.Host) {
	t.Helper()
	code, out := runOn(t, h, "tc", "qdisc", "add", "dev", "eth0", "root",
		"tbf", "rate", "20mbit", "burst", "5kb", "limit", "375000")
	if code != 0 {
		t.Fatalf("tc qdisc add on %s exited with %d: %s", h.Name, code, out)
	}
}

// TestQueue delays frames in a queue behind the owner's fence while the owner loses the group. All
// of its frames from the VIP must leave before the next owner sends any.
func TestQueue(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newCluster(t, lab.ClusterOptions{IPv6: true, Lease: 500 * time.Millisecond})
	for _, n := range c.Nodes {
		limitRate(t, n.Host)
		must.Do(t, n.Start())
	}
	waitHealthy(t, c)
	owner := ownerOf(t, c)
	waitUntil(t, "the doctor reports the queue", eventually.Slack, func() bool {
		_, out := runOn(t, owner.Host, owner.Binary, "doctor", "--socket", owner.Socket, "--node", owner.Name)
		return containsAll(out, "tbf on eth0", "150.0 ms")
	})

	t.Run("killed", func(t *testing.T) {
		// If the leader survives, it assigns the next owner as early as possible.
		must.Do(t, c.ArrangeOwner(t.Context(), false))
		owner := ownerOf(t, c)
		from := lab.Now()
		must.Do(t, owner.Process().Kill())
		stop := flood(t, owner.Host, c.Client) // after the kill, so that no renewal is delayed
		waitForOtherSender(t, c, owner.Host, from)
		time.Sleep(300 * time.Millisecond) // longer than a frame can wait
		stop()
		if err := checkFrameOrder(t, c, owner.Host, from); err != nil {
			t.Error(err)
		}
		must.Do(t, owner.Start())
		waitHealthy(t, c)
	})
	t.Run("moved", func(t *testing.T) {
		must.Do(t, repeatOnStall(t, c, func(*stallWatch) error { return moveWithFullQueue(t, c) }))
	})
}

// moveWithFullQueue moves the group away from an owner whose queue is full. It returns an error if
// the group came back, because only the old owner's queued replies can then be judged.
func moveWithFullQueue(t *testing.T, c *lab.Cluster) error {
	owner := ownerOf(t, c)
	stop := flood(t, owner.Host, c.Client)
	from := lab.Now()
	logOffset := len(readLog(t, owner.Process()))
	must.Do(t, c.Move(t.Context(), owner, c.OtherNode(owner)))
	waitForOtherSender(t, c, owner.Host, from)
	time.Sleep(300 * time.Millisecond)
	stop()
	violation := checkFrameOrder(t, c, owner.Host, from)
	waitHealthy(t, c)
	if strings.Contains(readLog(t, owner.Process())[logOffset:], "vip active") {
		checkQueuedReplies(t, c, owner.Host, from)
		return fmt.Errorf("%s activated the group again after the move, want it to stay on the new owner", owner.Name)
	}
	if violation != nil {
		t.Error(violation)
	}
	return nil
}

// checkQueuedReplies fails the test if a reply of the previous owner arrived after the next owner's
// first frame, although its request preceded that frame. A return of the group cannot explain that.
func checkQueuedReplies(t *testing.T, c *lab.Cluster, was *lab.Host, from lab.Instant) {
	t.Helper()
	_, next := handoverTimes(c, was, from)
	for _, p := range outsideProbes(c) {
		for _, a := range p.TraceBetween(next, lab.Now()).Replies {
			if a.Host == was.Name && a.Seq >= 0 && a.Sent < next {
				t.Errorf("a queued reply of the previous owner %s arrived %v after the next owner's first frame, want it before",
					was.Name, a.At.Sub(next))
				return
			}
		}
	}
}

// checkFrameOrder returns an error unless the last frame of the previous owner preceded the first
// frame of any other host.
func checkFrameOrder(t *testing.T, c *lab.Cluster, was *lab.Host, from lab.Instant) error {
	t.Helper()
	var late time.Duration
	for _, p := range outsideProbes(c) {
		must.Do(t, p.Err())
		for _, a := range p.TraceBetween(from, lab.Now()).Replies {
			if a.Host == was.Name && a.Seq >= 0 {
				late = max(late, a.At.Sub(a.Sent))
			}
		}
	}
	last, next := handoverTimes(c, was, from)
	t.Logf("replies were queued for up to %v; the last one of %s came %v before the first of the next owner",
		late.Round(time.Millisecond), was.Name, next.Sub(last).Round(time.Millisecond))
	if last >= next {
		return fmt.Errorf("the previous owner %s sent from the VIP %v after the next owner's first frame, want it to stop before",
			was.Name, last.Sub(next))
	}
	return nil
}

// waitForOtherSender waits until a host other than old has claimed a VIP since from.
func waitForOtherSender(t *testing.T, c *lab.Cluster, old *lab.Host, from lab.Instant) {
	t.Helper()
	waitUntil(t, "a host other than "+old.Name+" replies for the VIP or announces it", eventually.Slack, func() bool {
		_, firstOther := handoverTimes(c, old, from)
		return firstOther > from
	})
}

// handoverTimes returns when the probes last received a reply or announcement from old, and when
// they first received one from any other host. A time is zero if there was none since from.
func handoverTimes(c *lab.Cluster, old *lab.Host, from lab.Instant) (lastOld, firstOther lab.Instant) {
	take := func(host string, at lab.Instant) {
		if host == old.Name {
			lastOld = max(lastOld, at)
		} else if firstOther == 0 || at < firstOther {
			firstOther = at
		}
	}
	for _, p := range outsideProbes(c) {
		tr := p.TraceBetween(from, lab.Now())
		for _, a := range tr.Replies {
			take(a.Host, a.At)
		}
		for _, a := range tr.Announcements {
			take(a.Host, a.At)
		}
	}
	return lastOld, firstOther
}

// flood makes the host send faster than its rate limit until stop is called. The socket's send
// buffer bounds the backlog, which leaves room in the queue for other frames.
func flood(t *testing.T, h *lab.Host, to *lab.Client) (stop func()) {
	t.Helper()
	const frame, waiting = 1400, 235 // about 135 ms at the rate limit
	var conn *net.UDPConn
	must.Do(t, h.Do(func() (err error) {
		conn, err = net.DialUDP("udp4", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to.Host().IPv4, 9)))
		return err
	}))
	raw, err := conn.SyscallConn()
	must.Do(t, err)
	must.Do(t, raw.Control(func(fd uintptr) {
		const perFrame = 2304 // bytes of send buffer; the kernel doubles the requested size
		err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, waiting*perFrame/2)
	}))
	must.Do(t, err)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for b := make([]byte, frame); ; {
			if _, err := conn.Write(b); err != nil && conn.SetWriteDeadline(time.Time{}) != nil {
				return // closed
			}
		}
	}()
	return func() {
		_ = conn.Close()
		<-ended
	}
}
