package lab

import (
	"encoding/binary"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/tier"
)

const clusterPort = 7950

// TestHostile has an unauthenticated host open connections to every node as fast as it can, and
// send nothing or garbage. The owner must keep its group. The test then kills the owner and replays
// all recorded traffic between the nodes. The dead node must stay dead, and its group must move
// exactly once.
func TestHostile(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	eventually.Passes(t, testHostile)
}

func testHostile(t *testing.T, retry eventually.RetryFunc) {
	c := formedCluster(t, ClusterOptions{Lease: DefaultLease}) // a flood must not make even a short lease expire
	stranger := addHost(t, c.Lab, "stranger", 60)
	dead := ownerOf(t, c)
	epoch, from := groupOf(t, dead).Epoch, Now()
	record := recordDatagrams(t, c)
	var all sync.WaitGroup
	for _, n := range c.Nodes {
		all.Go(func() { talkNonsense(t, stranger, n.Host) })
	}
	all.Wait()
	pause(time.Second)
	frames := record()
	now := status(t, dead)
	v := need(c.Judge(from, Now()))(t)
	t.Logf("%s refused %v and %v; nobody answered for %v; %d datagrams were heard",
		dead.Name, now.Refused, now.Foreign, v.Outage, len(frames))
	if g, _ := now.Group(); g.Epoch != epoch || v.Outage > hiccup {
		retry("the group was moved to %s; nobody answered for %v", g.Owner, v.Outage)
	}
	if now.Refused["too-many"] == 0 || now.Foreign["format"] == 0 {
		retry("the flood was too slow to reach the limit on connections")
	}

	healthy(t, c)
	dead, from = ownerOf(t, c), Now()
	must(t, dead.proc.Kill())
	send := sender(t, stranger)
	again := func(d time.Duration) {
		for begun := Now(); Now().Sub(begun) < d; pause(100 * time.Millisecond) {
			for _, f := range frames {
				must(t, send(f))
			}
		}
	}
	again(3 * time.Second)
	owner := ownerOf(t, c.without(dead))
	epoch = groupOf(t, owner).Epoch
	again(5 * time.Second)
	s := status(t, owner)
	if slices.ContainsFunc(s.Members, func(m StatusMember) bool { return m.Name == dead.Name && m.Alive }) {
		t.Errorf("%s is dead, and %s thinks that it hears it", dead.Name, owner.Name)
	}
	v = need(c.Judge(from, Now()))(t)
	if g, _ := s.Group(); g.Epoch != epoch || v.Outage > hiccup {
		retry("the group moved again, to %s; nobody answered for %v", g.Owner, v.Outage)
	}
	must(t, dead.Start())
	again(time.Second)
	healthy(t, c)
}

// talkNonsense opens hundreds of connections to a node, keeps them, and sends datagrams besides. It
// makes the system calls itself: on a busy machine Go's sockets take so long that the first
// connections are over before there are many.
func talkNonsense(t *testing.T, from, to *Host) {
	words := []string{"", "GET / HTTP/1.1\r\nHost: x\r\n\r\n", "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
		"SSH-2.0-x\r\n", string(make([]byte, 5000))}
	runtime.LockOSThread() // never unlocked: the thread ends with the goroutine
	if err := enterNetns(from.ns.name); err != nil {
		t.Error(err)
		return
	}
	for i := range 400 {
		for _, kind := range []int{unix.SOCK_DGRAM, unix.SOCK_STREAM} {
			if fd, err := unix.Socket(unix.AF_INET, kind|unix.SOCK_CLOEXEC, 0); err == nil { // the node counts what came, and may refuse it
				_ = unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &unix.Timeval{Sec: 1})
				_ = unix.Connect(fd, &unix.SockaddrInet4{Addr: to.IPv4.As4(), Port: clusterPort})
				_ = unix.Send(fd, []byte(words[i%len(words)]), unix.MSG_NOSIGNAL)
				time.AfterFunc(5*time.Second, func() { _ = unix.Close(fd) })
			}
		}
	}
}

// recordDatagrams returns a function that ends the recording, and returns the frames.
func recordDatagrams(t *testing.T, c *Cluster) (end func() [][]byte) {
	t.Helper()
	var mu sync.Mutex
	var frames [][]byte
	var taps []*Capture
	for _, n := range c.Nodes {
		taps = append(taps, need(n.Host.Capture(nil, func(f []byte, _ Instant) {
			const udp = etherHeader + 20
			if len(f) < udp+8 || binary.BigEndian.Uint16(f[12:]) != unix.ETH_P_IP ||
				f[etherHeader+9] != unix.IPPROTO_UDP ||
				binary.BigEndian.Uint16(f[udp+2:]) != clusterPort {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			frames = append(frames, slices.Clone(f))
		}))(t))
	}
	return func() [][]byte {
		until(t, "the nodes have said 50 things", 0, func() bool {
			mu.Lock()
			defer mu.Unlock()
			return len(frames) >= 50
		})
		for _, tap := range taps {
			tap.Close()
		}
		return frames
	}
}

// sender sends frames from a host, with its own hardware address: with another's the switch would
// send that one's traffic here, which is a fault of the network that no program can mend.
func sender(t *testing.T, h *Host) func(frame []byte) error {
	t.Helper()
	var conn *packet.Conn
	must(t, h.Do(func() (err error) {
		conn, err = packet.Listen(h.ifi, packet.Raw, unix.ETH_P_LOOPBACK, nil) // it only sends
		return err
	}))
	t.Cleanup(func() { _ = conn.Close() })
	return func(frame []byte) error {
		copy(frame[6:12], h.MAC[:])
		_, err := conn.WriteTo(frame, &packet.Addr{HardwareAddr: frame[:6]})
		return err
	}
}
