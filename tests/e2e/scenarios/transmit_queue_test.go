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

// A device that sends 20 Mbit/s and holds back what comes faster, for up to 150 ms.
var shaped = []string{"tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", "20mbit", "burst", "5kb", "limit",
	"375000"}

func shape(t *testing.T, h *lab.Host) {
	t.Helper()
	if code, out := call(t, h, shaped...); code != 0 {
		t.Fatalf("shape eth0 of %s: %s", h.Name, out)
	}
}

// TestQueue delays frames in a queue behind the owner's fence while the owner loses the group. All
// of its frames from the VIP must leave before the next owner sends any.
func TestQueue(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newCluster(t, lab.ClusterOptions{IPv6: true, Lease: 500 * time.Millisecond})
	for _, n := range c.Nodes {
		shape(t, n.Host)
		must.Do(t, n.Start())
	}
	healthy(t, c)
	owner := ownerOf(t, c)
	until(t, "the doctor reports the queue", eventually.Slack, func() bool {
		_, out := call(t, owner.Host, owner.Binary, "doctor", "--socket", owner.Socket, "--node", owner.Name)
		return hasAll(out, "tbf on eth0", "150.0 ms")
	})

	t.Run("killed", func(t *testing.T) {
		must.Do(t, c.ArrangeOwner(t.Context(), false)) // who leads goes on, and names another as soon as it may
		owner := ownerOf(t, c)
		from := lab.Now()
		must.Do(t, owner.Process().Kill())
		stop := flood(t, owner.Host, c.Client) // after its last question, so that none is late
		until(t, "another node answers", eventually.Slack, func() bool {
			return wordOf(c, owner.Host, from, false) > from
		})
		time.Sleep(300 * time.Millisecond) // longer than a frame can wait
		stop()
		if err := checkInTurn(t, c, owner.Host, from); err != nil {
			t.Error(err)
		}
		must.Do(t, owner.Start())
		healthy(t, c)
	})
	t.Run("moved", func(t *testing.T) {
		must.Do(t, repeatOnStall(t, c, func(*stallWatch) error { return moveWithFullQueue(t, c) }))
	})
}

// moveWithFullQueue moves the group away from an owner whose queue is full. It returns an error if
// the group came back, because the old owner's later frames then prove nothing.
func moveWithFullQueue(t *testing.T, c *lab.Cluster) error {
	owner := ownerOf(t, c)
	stop := flood(t, owner.Host, c.Client)
	from := lab.Now()
	logOffset := len(output(t, owner.Process()))
	must.Do(t, c.Move(t.Context(), owner, c.OtherNode(owner)))
	until(t, "another node answers", eventually.Slack, func() bool { return wordOf(c, owner.Host, from, false) > from })
	time.Sleep(300 * time.Millisecond)
	stop()
	violation := checkInTurn(t, c, owner.Host, from)
	healthy(t, c)
	if strings.Contains(output(t, owner.Process())[logOffset:], "vip active") {
		return fmt.Errorf("%s activated the group again", owner.Name)
	}
	if violation != nil {
		t.Error(violation)
	}
	return nil
}

// checkInTurn returns an error unless the last frame of the previous owner preceded the first frame
// of any other host.
func checkInTurn(t *testing.T, c *lab.Cluster, was *lab.Host, from lab.Instant) error {
	t.Helper()
	var late time.Duration
	for _, p := range append(c.Probes4[:1:1], c.Probes6...) {
		must.Do(t, p.Err())
		for _, a := range p.TraceBetween(from, lab.Now()).Replies {
			if a.Host == was.Name && a.Seq >= 0 {
				late = max(late, a.At.Sub(a.Sent))
			}
		}
	}
	last := wordOf(c, was, from, true)
	next := wordOf(c, was, from, false)
	t.Logf("answers waited for up to %v; the last one of %s came %v before the first of the next owner",
		late.Round(time.Millisecond), was.Name, next.Sub(last).Round(time.Millisecond))
	if last >= next {
		return fmt.Errorf("%s was still sending %v after the next owner had begun", was.Name, last.Sub(next))
	}
	return nil
}

// wordOf is when the host was last heard to have an address of the group; or, of the others,
// when one of them first was. Zero: never.
func wordOf(c *lab.Cluster, h *lab.Host, from lab.Instant, last bool) (at lab.Instant) {
	take := func(host string, when lab.Instant) {
		if (host == h.Name) == last && (at == 0 || (when > at) == last) {
			at = when
		}
	}
	for _, p := range append(c.Probes4[:1:1], c.Probes6...) {
		tr := p.TraceBetween(from, lab.Now())
		for _, a := range tr.Replies {
			take(a.Host, a.At)
		}
		for _, a := range tr.Announcements {
			take(a.Host, a.At)
		}
	}
	return at
}

// flood has the host send more than its device lets out, until stop is called. What waits is
// bounded by the socket's buffer, so that there is room for other frames.
func flood(t *testing.T, h *lab.Host, to *lab.Client) (stop func()) {
	t.Helper()
	const frame, waiting = 1400, 235 // some 135 ms
	var conn *net.UDPConn
	must.Do(t, h.Do(func() (err error) {
		conn, err = net.DialUDP("udp4", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to.Host().IPv4, 9)))
		return err
	}))
	raw, err := conn.SyscallConn()
	must.Do(t, err)
	must.Do(t, raw.Control(func(fd uintptr) {
		const perFrame = 2304 // of the buffer; the kernel doubles what is asked for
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
