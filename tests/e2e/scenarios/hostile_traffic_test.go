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
	// A flood must not make even a short lease expire.
	c := formedCluster(t, lab.ClusterOptions{Lease: lab.DefaultLease})
	stranger := addHost(t, c.Lab, "stranger", 60)
	dead := ownerOf(t, c)
	epoch := groupOf(t, dead).Epoch
	from := lab.Now()
	stopRecording := recordDatagrams(t, c)
	var all sync.WaitGroup
	for _, n := range c.Nodes {
		all.Go(func() { sendGarbage(t, stranger, n.Host) })
	}
	all.Wait()
	time.Sleep(time.Second)
	frames := stopRecording()
	now := status(t, dead)
	v := must.Get(c.Judge(from, lab.Now()))(t)
	t.Logf("%s rejected the connections %v and the datagrams %v; outage %v; %d datagrams were recorded",
		dead.Name, now.Refused, now.Foreign, v.Outage, len(frames))
	if g, _ := now.Group(); g.Epoch != epoch || v.Outage > maxStall {
		retry("after the flood, the owner is %s in epoch %d and the outage was %v, want epoch %d and at most %v",
			g.Owner, g.Epoch, v.Outage, epoch, maxStall)
	}
	if now.Refused["too-many"] == 0 || now.Foreign["format"] == 0 {
		retry("after the flood, the rejection counters are %v and %v, want too-many and format above zero",
			now.Refused, now.Foreign)
	}

	waitHealthy(t, c)
	dead = ownerOf(t, c)
	from = lab.Now()
	must.Do(t, dead.Process().Kill())
	send := newFrameSender(t, stranger)
	replay := func(d time.Duration) {
		for begun := lab.Now(); lab.Now().Sub(begun) < d; time.Sleep(100 * time.Millisecond) {
			for _, f := range frames {
				must.Do(t, send(f))
			}
		}
	}
	replay(3 * time.Second)
	owner := ownerOf(t, c.Without(dead))
	epoch = groupOf(t, owner).Epoch
	replay(5 * time.Second)
	s := status(t, owner)
	if slices.ContainsFunc(s.Members, func(m lab.StatusMember) bool { return m.Name == dead.Name && m.Alive }) {
		t.Errorf("while its datagrams are replayed, the killed node %s is alive in the status of %s, want it unreachable",
			dead.Name, owner.Name)
	}
	v = must.Get(c.Judge(from, lab.Now()))(t)
	if g, _ := s.Group(); g.Epoch != epoch || v.Outage > maxStall {
		retry("after the replay, the owner is %s in epoch %d and the outage was %v, want epoch %d and at most %v",
			g.Owner, g.Epoch, v.Outage, epoch, maxStall)
	}
	must.Do(t, dead.Start())
	replay(time.Second)
	waitHealthy(t, c)
}

// sendGarbage opens hundreds of connections to a node, keeps them open, and also sends datagrams.
// It uses system calls directly, because on a busy machine package net is so slow that the first
// connections time out before there are many.
func sendGarbage(t *testing.T, from, to *lab.Host) {
	payloads := []string{"", "GET / HTTP/1.1\r\nHost: x\r\n\r\n", "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
		"SSH-2.0-x\r\n", string(make([]byte, 5000))}
	if err := from.EnterNamespace(); err != nil {
		t.Error(err)
		return
	}
	for i := range 400 {
		for _, kind := range []int{unix.SOCK_DGRAM, unix.SOCK_STREAM} {
			// Errors are ignored, because the node may reject a connection. The test checks its
			// counters.
			if fd, err := unix.Socket(unix.AF_INET, kind|unix.SOCK_CLOEXEC, 0); err == nil {
				_ = unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &unix.Timeval{Sec: 1})
				_ = unix.Connect(fd, &unix.SockaddrInet4{Addr: to.IPv4.As4(), Port: clusterPort})
				_ = unix.Send(fd, []byte(payloads[i%len(payloads)]), unix.MSG_NOSIGNAL)
				time.AfterFunc(5*time.Second, func() { _ = unix.Close(fd) })
			}
		}
	}
}

// recordDatagrams captures the datagrams between the nodes. The returned function stops the capture
// and returns the frames.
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
		waitUntil(t, "50 datagrams between the nodes have been captured", 0, func() bool {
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
