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

// The addresses of the far host. They are outside the LAN's subnets, so a node can route to them
// through another node.
const far4, far6 = "198.51.100.9", "2001:db8:f::9"

// A trafficFixture is a cluster whose services never stop sending from the VIPs, with a log of
// their frames.
type trafficFixture struct {
	*lab.Cluster
	frames     *frameLog
	backends   map[*lab.Node]*backend
	near       *lab.Host     // resolves the VIPs with ARP and NDP, as usual
	pinned     *lab.Host     // keeps sending to the previous owner
	farClients []*lab.Client // on the far host, one per VIP
}

// TestSilence keeps services sending from a VIP on its previous owner. None of those frames may
// reach the network after the new owner's first frame. Frames that the previous owner only forwards
// for the new owner must still pass.
func TestSilence(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	fx := newTrafficFixture(t)
	t.Run("a planned move", func(t *testing.T) {
		owner, end := fx.begin(t)
		must.Do(t, fx.Move(t.Context(), owner, fx.OtherNode(owner)))
		end(fx.waitHealthyElsewhere(t, owner), true)
	})
	t.Run("a partition that heals", func(t *testing.T) {
		owner, end := fx.begin(t)
		must.Do(t, owner.Host.Isolate())
		fx.letServicesSend(t, owner, fx.waitForNewOwner(t, owner))
		must.Do(t, owner.Host.ClearLoss())
		end(fx.waitHealthyElsewhere(t, owner), true)
	})
	t.Run("a freeze and a thaw", func(t *testing.T) {
		owner, end := fx.begin(t)
		must.Do(t, owner.Process().Freeze())
		fx.letServicesSend(t, owner, fx.waitForNewOwner(t, owner))
		must.Do(t, owner.Process().Thaw())
		end(fx.waitHealthyElsewhere(t, owner), true)
	})
	t.Run("a kill and a restart", func(t *testing.T) {
		owner, end := fx.begin(t)
		must.Do(t, owner.Process().Kill())
		fx.waitForNewOwner(t, owner)
		must.Do(t, owner.Start())
		end(fx.waitHealthyElsewhere(t, owner), true)
	})
	t.Run("a clean stop", func(t *testing.T) {
		owner, end := fx.begin(t)
		must.Do(t, owner.Process().Stop(10*time.Second))
		// A clean stop removes the fence, so the host's programs and NAT rules can send from the
		// VIPs (docs/safety.md#what-is-not-guaranteed).
		end(fx.waitForNewOwner(t, owner), false, "IPv6 UDP socket", "container with the VIP as its source")
		must.Do(t, owner.Start())
	})
	t.Run("a kill", func(t *testing.T) {
		owner, end := fx.begin(t)
		must.Do(t, owner.Process().Kill())
		waitUntil(t, "the VIPs have expired on "+owner.Name, 20*time.Second, func() bool {
			return !hasAddress(t, owner, lab.VIP4.Addr()) && !hasAddress(t, owner, lab.VIP6.Addr())
		})
		end(fx.waitForNewOwner(t, owner), false)
		must.Do(t, owner.Start())
	})
	for _, n := range fx.Nodes {
		limitRate(t, n.Host)
	}
	t.Run("a planned move from a full queue", func(t *testing.T) {
		owner, end := fx.begin(t)
		defer flood(t, owner.Host, fx.Client)()
		must.Do(t, fx.Move(t.Context(), owner, fx.OtherNode(owner)))
		end(fx.waitHealthyElsewhere(t, owner), false)
	})
	t.Run("a kill with a full queue", func(t *testing.T) {
		owner, end := fx.begin(t)
		defer flood(t, owner.Host, fx.Client)()
		must.Do(t, owner.Process().Kill())
		end(fx.waitForNewOwner(t, owner), false)
	})
}

func newTrafficFixture(t *testing.T) *trafficFixture {
	t.Helper()
	fx := &trafficFixture{
		Cluster:  newCluster(t, lab.ClusterOptions{IPv6: true, Lease: lab.DefaultLease}),
		backends: map[*lab.Node]*backend{},
	}
	fx.near = addHost(t, fx.Lab, "near", 20)
	fx.pinned = addHost(t, fx.Lab, "pinned", 21)
	far := addHost(t, fx.Lab, "far", 22)
	for _, args := range [][]string{
		{"addr", "add", far4 + "/32", "dev", "eth0"},
		{"addr", "add", far6 + "/128", "dev", "eth0", "nodad"},
		{"route", "add", lab.VIP4.Addr().String(), "dev", "eth0", "src", far4},
		{"route", "add", lab.VIP6.Addr().String(), "dev", "eth0", "src", far6},
	} {
		runIP(t, far, args...)
	}
	for _, n := range fx.Nodes {
		fx.backends[n] = startBackend(t, n)
		fx.routeToFarHost(t, n, nil)
	}
	fx.frames = captureVIPFrames(t, fx.Cluster)
	for _, n := range fx.Nodes {
		must.Do(t, n.Start())
	}
	waitHealthy(t, fx.Cluster)
	for _, vip := range fx.VIPAddrs() {
		client := must.Get(far.StartClient(vip, lab.DefaultPeriod))(t)
		fx.farClients = append(fx.farClients, client)
	}
	return fx
}

// routeToFarHost makes n reach the far host through another node, or directly if through is nil.
func (fx *trafficFixture) routeToFarHost(t *testing.T, n, through *lab.Node) {
	t.Helper()
	for _, r := range [][]string{{"-4", far4}, {"-6", far6}} {
		args := []string{r[0], "route", "replace", r[1], "dev", "eth0"}
		if through != nil && r[0] == "-4" {
			args = append(args, "via", through.Host.IPv4.String())
		} else if through != nil {
			args = append(args, "via", through.Host.IPv6.String())
		}
		runIP(t, n.Host, args...)
	}
}

// An endFunc checks all frames since the call of begin, once newOwner has taken over. With
// forwards, it also runs checkForwarding. The services in allowed may continue to send.
type endFunc func(newOwner *lab.Node, forwards bool, allowed ...string)

// begin connects two clients to every service on the owner. One of them has a permanent neighbour
// entry for the owner.
func (fx *trafficFixture) begin(t *testing.T) (owner *lab.Node, end endFunc) {
	t.Helper()
	var from lab.Instant
	must.Do(t, repeatOnStall(t, fx.Cluster, func(w *stallWatch) (err error) {
		owner = ownerOf(t, fx.Cluster)
		from, err = fx.connectClients(t, w, owner)
		return err
	}))
	t.Cleanup(fx.dropClients)
	return owner, func(newOwner *lab.Node, forwards bool, allowed ...string) {
		t.Helper()
		fx.letServicesSend(t, owner, newOwner)
		if forwards {
			fx.checkForwarding(t, owner)
		}
		fx.checkFrames(t, owner, from, allowed)
	}
}

// connectClients starts the clients and waits until they receive from every service on owner. It
// returns a time after which owner has sent frames. On error, it stops the clients.
func (fx *trafficFixture) connectClients(t *testing.T, w *stallWatch, owner *lab.Node) (from lab.Instant, err error) {
	t.Helper()
	fx.frames.reset()
	for _, vip := range fx.VIPAddrs() {
		runIP(t, fx.pinned, "neigh", "replace", vip.String(),
			"lladdr", owner.Host.MAC.String(), "dev", "eth0", "nud", "permanent")
	}
	for _, h := range []*lab.Host{fx.near, fx.pinned} {
		c := startServiceClient(t, h)
		defer func() {
			if err != nil {
				c.close()
				fx.dropClients()
			}
		}()
		for _, v := range services {
			if v.sendsFirst {
				fx.backends[owner].addPeer(v.port, netip.AddrPortFrom(h.IPv4, v.port))
			}
		}
		connected := func() bool { return c.receivesAllFrom(owner.Name) }
		if err := w.waitUntil(h.Name+" receives from every service on "+owner.Name, connected); err != nil {
			return 0, err
		}
	}
	from = lab.Now()
	return from, w.waitUntil(owner.Name+" sends from a VIP", func() bool { return len(fx.sentBy(t, owner, from)) > 0 })
}

func (fx *trafficFixture) dropClients() {
	for _, b := range fx.backends {
		b.dropClients()
	}
}

// sentBy returns the frames from a VIP that have originated on n since the given time.
func (fx *trafficFixture) sentBy(t *testing.T, n *lab.Node, from lab.Instant) []vipFrame {
	t.Helper()
	return fx.frames.between(t, from, lab.Now(), func(f vipFrame) bool {
		return f.sender == n.Name && f.origin == f.sender
	})
}

// waitHealthyElsewhere waits until the cluster is healthy with an owner other than previous, and
// returns that owner. If the group has moved back on a busy machine, it moves the group again.
func (fx *trafficFixture) waitHealthyElsewhere(t *testing.T, previous *lab.Node) *lab.Node {
	t.Helper()
	for {
		waitHealthy(t, fx.Cluster)
		if owner := ownerOf(t, fx.Cluster); owner != previous {
			return owner
		}
		must.Do(t, fx.Move(t.Context(), previous, fx.OtherNode(previous)))
	}
}

// waitForNewOwner waits until a node other than previous holds the group, and returns that node.
func (fx *trafficFixture) waitForNewOwner(t *testing.T, previous *lab.Node) (newOwner *lab.Node) {
	t.Helper()
	waitUntil(t, "a node other than "+previous.Name+" holds the group", 20*time.Second, func() bool {
		for _, n := range fx.Without(previous).Nodes {
			l, err := n.APIStatus(t.Context())
			if g, ok := l.Group(); err == nil && ok && g.State == "active" {
				newOwner = n
				return true
			}
		}
		return false
	})
	return newOwner
}

// letServicesSend waits until the services of both nodes have had many opportunities to send.
func (fx *trafficFixture) letServicesSend(t *testing.T, previous, newOwner *lab.Node) {
	t.Helper()
	time.Sleep(time.Second) // for TCP retransmissions and the clients' reconnections
	for _, n := range []*lab.Node{previous, newOwner} {
		b := fx.backends[n]
		goal := b.roundsSent() + 20
		waitUntil(t, "the services of "+n.Name+" have sent 20 more rounds", 20*time.Second, func() bool {
			return b.roundsSent() > goal
		})
	}
}

// checkForwarding makes the current owner reach the far host through the previous owner. Its
// packets from the VIPs must arrive there.
func (fx *trafficFixture) checkForwarding(t *testing.T, previous *lab.Node) {
	t.Helper()
	must.Do(t, repeatOnStall(t, fx.Cluster, func(w *stallWatch) error {
		newOwner := fx.waitHealthyElsewhere(t, previous)
		fx.routeToFarHost(t, newOwner, previous)
		defer fx.routeToFarHost(t, newOwner, nil)
		from := lab.Now()
		for i, vip := range fx.VIPAddrs() {
			isForwarded := func(f vipFrame) bool {
				return f.vip == vip && f.sender == previous.Name && f.origin == newOwner.Name
			}
			desc := fmt.Sprintf("%s forwards the packets that %s sends from %s", previous.Name, newOwner.Name, vip)
			err := w.waitUntil(desc, func() bool {
				return len(fx.frames.between(t, from, lab.Now(), isForwarded)) >= 10 &&
					fx.farClients[i].Trace().HasReplySince(from)
			})
			if err != nil {
				return err
			}
		}
		return nil
	}))
}

// checkFrames fails the test if a host other than the owner has sent from a VIP, except for the
// allowed services.
func (fx *trafficFixture) checkFrames(t *testing.T, previous *lab.Node, from lab.Instant, allowed []string) {
	t.Helper()
	if len(fx.sentBy(t, previous, from)) == 0 {
		t.Errorf("no frames of the previous owner %s were captured, want some; otherwise the test proves nothing",
			previous.Name)
	}
	count := map[string]int{}
	first := map[string]vipFrame{}
	for _, f := range framesFromNonOwners(fx.frames.all()) {
		if f.at < from || slices.Contains(allowed, f.kind) {
			continue
		}
		kind := f.sender + ": " + f.kind
		count[kind]++
		if count[kind] == 1 {
			first[kind] = f
		}
	}
	var lines []string
	for _, kind := range slices.Sorted(maps.Keys(count)) {
		lines = append(lines, fmt.Sprintf("%s: %d frames from %s, the first %v after the start",
			kind, count[kind], first[kind].vip, first[kind].at.Sub(from)))
	}
	if len(lines) > 0 {
		t.Errorf("after %s lost the group, hosts other than the owner sent from a VIP, want no such frames:\n%s",
			previous.Name, strings.Join(lines, "\n"))
	}
}
