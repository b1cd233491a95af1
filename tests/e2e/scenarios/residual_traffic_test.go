package scenarios

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// The far host's own addresses, which the nodes reach through whom they are told to.
const far4, far6 = "198.51.100.9", "2001:db8:f::9"

// A silence is a cluster whose services go on speaking, and what is heard of them.
type silence struct {
	*lab.Cluster
	heard   *speeches
	behind  map[*lab.Node]*backend
	near    *lab.Host // asks its neighbours who has an address, as hosts do
	pinned  *lab.Host // goes on sending to the earlier owner
	distant []*lab.Client
}

// TestSilence keeps services sending from a VIP on its previous owner. None of those frames may
// reach the network after the new owner's first frame. Frames that the previous owner only forwards
// for the new owner must still pass.
func TestSilence(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newSilence(t)
	t.Run("a planned move", func(t *testing.T) {
		owner, end := s.begin(t)
		must.Do(t, s.Move(t.Context(), owner, s.OtherNode(owner)))
		end(s.settled(t, owner), true)
	})
	t.Run("a cut that is mended", func(t *testing.T) {
		owner, end := s.begin(t)
		must.Do(t, owner.Host.Isolate())
		s.listen(t, owner, s.heir(t, owner))
		must.Do(t, owner.Host.ClearLoss())
		end(s.settled(t, owner), true)
	})
	t.Run("a freeze and a thaw", func(t *testing.T) {
		owner, end := s.begin(t)
		must.Do(t, owner.Process().Freeze())
		s.listen(t, owner, s.heir(t, owner))
		must.Do(t, owner.Process().Thaw())
		end(s.settled(t, owner), true)
	})
	t.Run("a kill and a restart", func(t *testing.T) {
		owner, end := s.begin(t)
		must.Do(t, owner.Process().Kill())
		s.heir(t, owner)
		must.Do(t, owner.Start())
		end(s.settled(t, owner), true)
	})
	t.Run("a clean stop", func(t *testing.T) {
		owner, end := s.begin(t)
		must.Do(t, owner.Process().Stop(10*time.Second))
		// Without the fence, the programs and the rules of the host can say what they like
		// (docs/safety.md#what-is-not-guaranteed).
		end(s.heir(t, owner), false, "IPv6 UDP socket", "container with the address as its source")
		must.Do(t, owner.Start())
	})
	t.Run("a kill", func(t *testing.T) {
		owner, end := s.begin(t)
		must.Do(t, owner.Process().Kill())
		until(t, "the kernel takes the addresses off "+owner.Name, 20*time.Second, func() bool {
			return !holds(t, owner, lab.VIP4.Addr()) && !holds(t, owner, lab.VIP6.Addr())
		})
		end(s.heir(t, owner), false)
		must.Do(t, owner.Start())
	})
	for _, n := range s.Nodes {
		shape(t, n.Host)
	}
	t.Run("a planned move from a full queue", func(t *testing.T) {
		owner, end := s.begin(t)
		defer flood(t, owner.Host, s.Client)()
		must.Do(t, s.Move(t.Context(), owner, s.OtherNode(owner)))
		end(s.settled(t, owner), false)
	})
	t.Run("a kill with a full queue", func(t *testing.T) {
		owner, end := s.begin(t)
		defer flood(t, owner.Host, s.Client)()
		must.Do(t, owner.Process().Kill())
		end(s.heir(t, owner), false)
	})
}

func newSilence(t *testing.T) *silence {
	t.Helper()
	s := &silence{Cluster: newCluster(t, lab.ClusterOptions{IPv6: true, Lease: lab.DefaultLease}), behind: map[*lab.Node]*backend{}}
	s.near, s.pinned = addHost(t, s.Lab, "near", 20), addHost(t, s.Lab, "pinned", 21)
	far := addHost(t, s.Lab, "far", 22)
	for _, args := range [][]string{
		{"addr", "add", far4 + "/32", "dev", "eth0"},
		{"addr", "add", far6 + "/128", "dev", "eth0", "nodad"},
		{"route", "add", lab.VIP4.Addr().String(), "dev", "eth0", "src", far4},
		{"route", "add", lab.VIP6.Addr().String(), "dev", "eth0", "src", far6},
	} {
		ip(t, far, args...)
	}
	for _, n := range s.Nodes {
		s.behind[n] = serve(t, n)
		s.toFar(t, n, nil)
	}
	s.heard = hearSpeeches(t, s.Cluster)
	for _, n := range s.Nodes {
		must.Do(t, n.Start())
	}
	healthy(t, s.Cluster)
	for _, vip := range s.VIPAddrs() {
		client := must.Get(far.StartClient(vip, lab.DefaultPeriod))(t)
		s.distant = append(s.distant, client)
	}
	return s
}

// toFar has a node reach the far host through another one; nil: directly.
func (s *silence) toFar(t *testing.T, n, through *lab.Node) {
	t.Helper()
	for _, r := range [][]string{{"-4", far4}, {"-6", far6}} {
		args := []string{r[0], "route", "replace", r[1], "dev", "eth0"}
		if through != nil && r[0] == "-4" {
			args = append(args, "via", through.Host.IPv4.String())
		} else if through != nil {
			args = append(args, "via", through.Host.IPv6.String())
		}
		ip(t, n.Host, args...)
	}
}

// begin connects two callers to every service on the owner. One of them has a permanent neighbour
// entry for the owner. The returned function checks all frames since then, once heir has taken
// over. The services in allowed may continue to send.
func (s *silence) begin(t *testing.T) (owner *lab.Node, end func(heir *lab.Node, forwards bool, allowed ...string)) {
	t.Helper()
	var from lab.Instant
	must.Do(t, repeatOnStall(t, s.Cluster, func(w *stallWatch) (err error) {
		owner = ownerOf(t, s.Cluster)
		from, err = s.connectCallers(t, w, owner)
		return err
	}))
	t.Cleanup(s.forgetCallers)
	return owner, func(heir *lab.Node, forwards bool, allowed ...string) {
		t.Helper()
		s.listen(t, owner, heir)
		if forwards {
			s.forwards(t, owner)
		}
		s.judge(t, owner, from, allowed)
	}
}

// connectCallers starts the callers and waits until they receive from every service on owner. It
// returns a time after which owner has sent frames. On error, it stops the callers.
func (s *silence) connectCallers(t *testing.T, w *stallWatch, owner *lab.Node) (from lab.Instant, err error) {
	t.Helper()
	s.heard.reset()
	for _, vip := range s.VIPAddrs() {
		ip(t, s.pinned, "neigh", "replace", vip.String(), "lladdr", owner.Host.MAC.String(), "dev", "eth0", "nud",
			"permanent")
	}
	for _, h := range []*lab.Host{s.near, s.pinned} {
		c := callAll(t, h)
		defer func() {
			if err != nil {
				c.close()
				s.forgetCallers()
			}
		}()
		for _, v := range services {
			if v.calls {
				s.behind[owner].tell(v.port, netip.AddrPortFrom(h.IPv4, v.port))
			}
		}
		if err := w.until(h.Name+" receives from every service on "+owner.Name,
			func() bool { return c.everyone(owner.Name) }); err != nil {
			return 0, err
		}
	}
	from = lab.Now()
	return from, w.until(owner.Name+" sends frames", func() bool { return len(s.sentBy(t, owner, from)) > 0 })
}

func (s *silence) forgetCallers() {
	for _, b := range s.behind {
		b.forget()
	}
}

// sentBy returns the frames from a VIP that have originated on n since the given time.
func (s *silence) sentBy(t *testing.T, n *lab.Node, from lab.Instant) []speech {
	t.Helper()
	return s.heard.between(t, from, lab.Now(), func(f speech) bool { return f.by == n.Name && f.begun == f.by })
}

// settled waits until all is well and another node than the earlier owner has the group. On a busy
// machine it may have come back meanwhile: then it is moved.
func (s *silence) settled(t *testing.T, earlier *lab.Node) *lab.Node {
	t.Helper()
	for {
		healthy(t, s.Cluster)
		if owner := ownerOf(t, s.Cluster); owner != earlier {
			return owner
		}
		must.Do(t, s.Move(t.Context(), earlier, s.OtherNode(earlier)))
	}
}

// heir waits until another node than the earlier owner has the group.
func (s *silence) heir(t *testing.T, earlier *lab.Node) (heir *lab.Node) {
	t.Helper()
	until(t, "another than "+earlier.Name+" has the group", 20*time.Second, func() bool {
		for _, n := range s.Without(earlier).Nodes {
			l, err := n.APIStatus(t.Context())
			if g, ok := l.Group(); err == nil && ok && g.State == "active" {
				heir = n
				return true
			}
		}
		return false
	})
	return heir
}

// listen goes on until everybody has had many occasions to speak.
func (s *silence) listen(t *testing.T, earlier, heir *lab.Node) {
	t.Helper()
	time.Sleep(time.Second) // repetitions of TCP, and new attempts of callers
	for _, n := range []*lab.Node{earlier, heir} {
		b := s.behind[n]
		said := b.said()
		until(t, "the services of "+n.Name+" speak", 20*time.Second, func() bool { return b.said() > said+20 })
	}
}

// forwards makes the current owner reach the far host through the earlier owner. Its packets from
// the VIPs must arrive there.
func (s *silence) forwards(t *testing.T, earlier *lab.Node) {
	t.Helper()
	must.Do(t, repeatOnStall(t, s.Cluster, func(w *stallWatch) error {
		heir := s.settled(t, earlier)
		s.toFar(t, heir, earlier)
		defer s.toFar(t, heir, nil)
		from := lab.Now()
		for i, vip := range s.VIPAddrs() {
			isForwarded := func(f speech) bool { return f.as == vip && f.by == earlier.Name && f.begun == heir.Name }
			err := w.until(fmt.Sprintf("%s forwards the packets of %s from %s", earlier.Name, heir.Name, vip),
				func() bool {
					return len(s.heard.between(t, from, lab.Now(), isForwarded)) >= 10 &&
						s.distant[i].Trace().HasReplySince(from)
				})
			if err != nil {
				return err
			}
		}
		return nil
	}))
}

// judge fails the test for each frame of somebody who was not the owner, but for those of the
// allowed services.
func (s *silence) judge(t *testing.T, earlier *lab.Node, from lab.Instant, allowed []string) {
	t.Helper()
	if len(s.sentBy(t, earlier, from)) == 0 {
		t.Errorf("%s was not heard at all: this test proves nothing", earlier.Name)
	}
	count := map[string]int{}
	first := map[string]speech{}
	for _, f := range beside(s.heard.all()) {
		if f.at < from || slices.Contains(allowed, f.what) {
			continue
		}
		what := f.by + ": " + f.what
		if count[what]++; count[what] == 1 {
			first[what] = f
		}
	}
	var lines []string
	for _, what := range slices.Sorted(maps.Keys(count)) {
		lines = append(lines, fmt.Sprintf("%s: %d frames as %s, the first %v after the beginning",
			what, count[what], first[what].as, first[what].at.Sub(from)))
	}
	if len(lines) > 0 {
		t.Errorf("%s had the group before; heard beside the owner:\n%s", earlier.Name, strings.Join(lines, "\n"))
	}
}
