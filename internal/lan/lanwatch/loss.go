package lanwatch

import (
	"slices"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/vipctl/hello"
)

// suspectLoss starts a loss test of the owner of a VIP that has missed a probe.
func (h *helloRunner) suspectLoss(target probeTarget) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.node.Ports() {
		if p.CarriesVIP(target.vip.Addr()) {
			p.SuspectLoss(target.owner)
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
	for _, p := range h.node.Ports() {
		loss := nodestatus.LANLoss{Interface: p.Config().Link}
		for _, path := range p.LossyPaths() {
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
