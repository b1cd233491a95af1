package lanwatch

import (
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/host/lanwatch/lanloss"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/vipctl/hello"
)

const (
	// minSocketCapacity is how many frames a hello socket holds even if the driver charges a whole
	// 4 KiB page for each. If that many were queued, the kernel may have discarded further ones.
	minSocketCapacity = 24
	// maxFullRateTests is on how many interfaces a node runs loss tests at the full rate. With more,
	// as when a trunk with many VLANs fails, the interfaces share that total.
	maxFullRateTests = 5
)

// configureMeter passes the port's configuration to its loss meter. The port ID stays the same
// across restarts, so that the peers' measurements remain valid.
func (p *helloPort) configureMeter() {
	id := fnv.New32a()
	id.Write(fmt.Appendf(nil, "%d %s %v", p.Self, p.Link, p.MAC))
	p.loss.Port = lanloss.PortID(id.Sum32())
	p.loss.Node = p.Self
	p.loss.Nodes = p.Nodes
}

// testInterval returns how often to poll each port whose LAN is being tested. h.mu must be held.
func (h *helloRunner) testInterval() time.Duration {
	tests := 0
	for _, p := range h.ports {
		if p.testing {
			tests++
		}
	}
	return lanloss.TestInterval * time.Duration(max(tests, maxFullRateTests)) / maxFullRateTests
}

// scheduleMeter sets the time of the next pollMeter. A small, healthy cluster needs none between
// two hellos. A large one does, to keep the socket well below minSocketCapacity.
func (p *helloPort) scheduleMeter(now election.Instant, testInterval time.Duration) {
	interval := hello.Interval * (minSocketCapacity / 2) / time.Duration(max(len(p.Nodes), 1))
	if p.testing {
		interval = min(interval, testInterval)
	}
	p.lossDueAt = p.dueAt
	if p.socket != nil {
		p.lossDueAt = now.Add(interval)
	}
}

// pollMeter runs the loss meter between two hellos.
func (p *helloPort) pollMeter(now election.Instant) {
	err := p.readFrames(now)
	sendTest, testing := p.loss.Step(now)
	p.testing = testing
	if sendTest && err == nil {
		// A test frame is a hello without a sender. The LANMonitor of every version ignores it, so
		// test frames do not influence where groups are placed.
		err = p.socket.Broadcast(hello.Hello{Cluster: p.Cluster, Extension: p.loss.NextFrame(now)})
	}
	if err != nil {
		p.close() // pollPort opens it again
	}
}

// suspectLoss starts a loss test of the owner of a VIP that has missed a probe.
func (h *helloRunner) suspectLoss(target probeTarget) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.ports {
		if p.carriesVIP(target.vip.Addr()) {
			p.loss.Suspect(target.owner)
		}
	}
}

// lossyInterfaces returns this node's interfaces that lose packets. tags holds the tag of each
// node, by name.
func (h *helloRunner) lossyInterfaces(tags map[string]hello.ShortID) (out []nodestatus.LANLoss) {
	names := map[hello.ShortID]string{}
	for name, tag := range tags {
		names[tag] = name
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, link := range slices.Sorted(maps.Keys(h.ports)) {
		p := h.ports[link]
		if p.socket == nil {
			continue
		}
		loss := nodestatus.LANLoss{Interface: link}
		for _, path := range p.loss.Loss() {
			if name, ok := names[path.Node]; ok {
				loss.Peers = append(loss.Peers, name)
				loss.LossOut = max(loss.LossOut, float64(path.Out)/100)
				loss.LossIn = max(loss.LossIn, float64(path.In)/100)
			}
		}
		if len(loss.Peers) > 0 {
			slices.Sort(loss.Peers)
			loss.Peers = slices.Compact(loss.Peers)
			out = append(out, loss)
		}
	}
	return out
}
