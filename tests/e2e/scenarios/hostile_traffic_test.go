package scenarios

import (
	"encoding/binary"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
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
	c := formedCluster(t, lab.ClusterOptions{Lease: lab.DefaultLease}) // a flood must not make even a short lease expire
	stranger := addHost(t, c.Lab, "stranger", 60)
	dead := ownerOf(t, c)
	epoch, from := groupOf(t, dead).Epoch, lab.Now()
	record := recordDatagrams(t, c)
	var all sync.WaitGroup
	for _, n := range c.Nodes {
		all.Go(func() { talkNonsense(t, stranger, n.Host) })
	}
	all.Wait()
	time.Sleep(time.Second)
	frames := record()
	now := status(t, dead)
	v := must.Get(c.Judge(from, lab.Now()))(t)
	t.Logf("%s refused %v and %v; nobody answered for %v; %d datagrams were heard",
		dead.Name, now.Refused, now.Foreign, v.Outage, len(frames))
	if g, _ := now.Group(); g.Epoch != epoch || v.Outage > hiccup {
		retry("the group was moved to %s; nobody answered for %v", g.Owner, v.Outage)
	}
	if now.Refused["too-many"] == 0 || now.Foreign["format"] == 0 {
		retry("the flood was too slow to reach the limit on connections")
	}

	healthy(t, c)
	dead, from = ownerOf(t, c), lab.Now()
	must.Do(t, dead.Process().Kill())
	send := sender(t, stranger)
	again := func(d time.Duration) {
		for begun := lab.Now(); lab.Now().Sub(begun) < d; time.Sleep(100 * time.Millisecond) {
			for _, f := range frames {
				must.Do(t, send(f))
			}
		}
	}
	again(3 * time.Second)
	owner := ownerOf(t, c.Without(dead))
	epoch = groupOf(t, owner).Epoch
	again(5 * time.Second)
	s := status(t, owner)
	if slices.ContainsFunc(s.Members, func(m lab.StatusMember) bool { return m.Name == dead.Name && m.Alive }) {
		t.Errorf("%s is dead, and %s thinks that it hears it", dead.Name, owner.Name)
	}
	v = must.Get(c.Judge(from, lab.Now()))(t)
	if g, _ := s.Group(); g.Epoch != epoch || v.Outage > hiccup {
		retry("the group moved again, to %s; nobody answered for %v", g.Owner, v.Outage)
	}
	must.Do(t, dead.Start())
	again(time.Second)
	healthy(t, c)
}

// talkNonsense opens hundreds of connections to a node, keeps them, and sends datagrams besides. It
// makes the system calls itself: on a busy machine Go's sockets take so long that the first
// connections are over before there are many.
func talkNonsense(t *testing.T, from, to *lab.Host) {
	words := []string{"", "GET / HTTP/1.1\r\nHost: x\r\n\r\n", "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
		"SSH-2.0-x\r\n", string(make([]byte, 5000))}
	if err := from.EnterNamespace(); err != nil {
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
func recordDatagrams(t *testing.T, c *lab.Cluster) (end func() [][]byte) {
	t.Helper()
	var mu sync.Mutex
	var frames [][]byte
	var taps []*lab.Capture
	for _, n := range c.Nodes {
		taps = append(taps, must.Get(n.Host.Capture(nil, func(f []byte, _ lab.Instant) {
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
