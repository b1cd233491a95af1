// Package lan tests whether a host reaches the client LANs of its interfaces, and how well.
//
// A [Port] is the state machine of one interface. It combines three algorithms:
//
//   - The periodic hellos of package hello notice the loss of a LAN within seconds.
//   - The burst test (burst.go) starts when a path to another node fails, and decides within a
//     fraction of a lease.
//   - The loss meter (loss.go) measures packet loss, for diagnosis only.
//
// A [Node] holds the ports of one host. The package is pure: package lanwatch runs it on real
// sockets, and the simulator on simulated ones. After any input, and at [Node.DueAt], they do this:
//
//  1. Open a socket for each port that [Port.NeedsSocket].
//  2. Read the socket of each port that [Port.NeedsFrames]. Frames wait in the socket until then, so
//     their arrival does not wake the process.
//  3. Call [Node.Step], and perform the actions.
//  4. Close the socket of each port for which [Port.IsOpen] has become false.
package lan

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl/hello"
)

const (
	// maxFullRateTests is on how many interfaces a node runs loss tests at the full rate. With more,
	// as when a trunk with many VLANs fails, the interfaces share that total.
	maxFullRateTests = 5
	// maxLANsPerMessage keeps BurstReports within one datagram.
	maxLANsPerMessage = 32
)

// A Node holds the ports of one host. The zero value has none, and is ready to use.
type Node struct {
	config core.SetHelloLinks
	ports  []*Port // sorted by interface name
}

// BurstReports holds a node's reports of one round of the burst test. Its JSON encoding is sent to
// all peers over the cluster network.
type BurstReports struct {
	From   hello.ShortID    `json:"from"`
	SentAt election.Instant `json:"sent_at"`
	LANs   []lanReport      `json:"lans"`
}

type lanReport struct {
	LAN    uint32      `json:"lan"` // see core.HelloLink
	Report burstReport `json:"report"`
}

// Configure replaces the set of enabled interfaces. The port of an interface that is no longer
// listed, for example after a loss of carrier, is disabled but keeps its flap damping state.
func (n *Node) Configure(now election.Instant, config core.SetHelloLinks) {
	n.config = config
	for _, p := range n.ports {
		isListed := func(link core.HelloLink) bool { return link.Link == p.config.Link }
		if !slices.ContainsFunc(config.Links, isListed) {
			p.disable()
		}
	}
	for _, link := range config.Links {
		i, found := n.search(link.Link)
		if !found {
			n.ports = slices.Insert(n.ports, i, &Port{})
		}
		n.ports[i].configure(now, config, link)
	}
}

func (n *Node) search(link string) (i int, found bool) {
	return slices.BinarySearchFunc(n.ports, link, func(p *Port, link string) int {
		return strings.Compare(p.config.Link, link)
	})
}

// Port returns the port of an interface, or nil if the interface was never configured.
func (n *Node) Port(link string) *Port {
	if i, found := n.search(link); found {
		return n.ports[i]
	}
	return nil
}

// Ports returns all ports, including disabled ones, sorted by interface name. The caller must not
// modify the slice.
func (n *Node) Ports() []*Port { return n.ports }

// Cluster returns the tag of the cluster whose frames the sockets must accept.
func (n *Node) Cluster() hello.ShortID { return n.config.Cluster }

// Members returns the tags of all nodes of the cluster. The caller must not modify the slice.
func (n *Node) Members() []hello.ShortID { return n.config.Nodes }

// ReceiveReports passes a peer's reports to the ports on the same LANs.
func (n *Node) ReceiveReports(now election.Instant, m BurstReports) {
	for _, p := range n.ports {
		for _, r := range m.LANs {
			if p.open && p.config.LAN == r.LAN {
				p.burst.receiveReport(now, m.From, m.SentAt, r.Report)
			}
		}
	}
}

// Step runs the ports that are due. It returns their actions, and the messages to send to all peers.
func (n *Node) Step(now election.Instant) (actions []Actions, messages []BurstReports) {
	testInterval := n.lossTestInterval()
	var reports []lanReport
	for _, p := range n.ports {
		if !p.isDue(now) {
			continue
		}
		do := p.step(now, testInterval)
		actions = append(actions, do)
		if do.report != 0 {
			reports = append(reports, lanReport{LAN: p.config.LAN, Report: do.report})
		}
	}
	for chunk := range slices.Chunk(reports, maxLANsPerMessage) {
		messages = append(messages, BurstReports{From: n.config.Self, SentAt: now, LANs: chunk})
	}
	return actions, messages
}

// DueAt returns when Step must be called next, or zero if no port is enabled.
func (n *Node) DueAt() (at election.Instant) {
	for _, p := range n.ports {
		at = core.Earliest(at, p.dueAt())
	}
	return at
}

// lossTestInterval returns how often to run the loss meter of each port whose LAN is being tested.
func (n *Node) lossTestInterval() time.Duration {
	tests := 0
	for _, p := range n.ports {
		if p.testingLoss {
			tests++
		}
	}
	return lossTestInterval * time.Duration(max(tests, maxFullRateTests)) / maxFullRateTests
}

// SetUnanswered sets the VIPs that do not reply to this node's probes. Each port lists those of its
// own LAN in its hellos.
func (n *Node) SetUnanswered(vips []netip.Addr) {
	for _, p := range n.ports {
		isElsewhere := func(vip netip.Addr) bool { return !p.CarriesVIP(vip) }
		p.monitor.Silent = slices.DeleteFunc(slices.Clone(vips), isElsewhere)
	}
}

// UnansweredBy returns, for each VIP, the nodes that list it as unanswered in their hellos. These
// include this node.
func (n *Node) UnansweredBy(now election.Instant) map[netip.Addr][]hello.ShortID {
	out := map[netip.Addr][]hello.ShortID{}
	for _, p := range n.ports {
		for vip, by := range p.monitor.UnreachableReports(now) {
			out[vip] = append(out[vip], by...)
		}
		for _, vip := range p.monitor.Silent {
			out[vip] = append(out[vip], n.config.Self)
		}
	}
	return out
}
