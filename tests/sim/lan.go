package sim

import (
	"slices"
	"time"

	"github.com/quorate/quorate/vipctl/hello"
)

// numLinks is the number of interfaces that can carry VIPs. Each leads to a client LAN of its own.
const numLinks = 2

// clientLinks lists those interfaces.
var clientLinks = [numLinks]string{device, secondNIC}

// linkIndex returns the index of an interface in clientLinks.
func linkIndex(link string) int { return slices.Index(clientLinks[:], link) }

// A clientLAN is a network that carries VIPs. See also NetworkLayout.Links.
// Unless a networkFault affects them, frames use no random numbers, so they do not change the other
// faults of a seed.
type clientLAN struct {
	blocked [maxHosts + 1][maxHosts + 1]bool // blocked paths, indexed [from][to]
	// The router is a known neighbor, and replies to the probes of any host that reaches it.
	hasNeighbor bool
	dropsHellos bool // the switch drops unknown EtherTypes
	// arpCache is the router's neighbor table, by VIP. Its entries outlast every run.
	arpCache [maxAddrs]*host
}

// neighborIndex stands for the router of a client LAN in place of a host's index. The client is
// behind that router.
const neighborIndex = maxHosts

// lanOf returns the client LAN of an interface.
func (w *World) lanOf(link string) *clientLAN {
	if link == secondNIC {
		return &w.secondLAN
	}
	return &w.lan
}

// lanQuality returns the current loss and delay on the client LAN of an interface.
func (w *World) lanQuality(link string, l layer, from, to int) (loss float64, delay time.Duration) {
	if w.lanOf(link).blocked[from][to] {
		return 1, 0
	}
	return w.segmentQuality(w.env.Networks.segmentOf(link), l, from, to)
}

// sendOnLAN calls arrive if a frame on a client LAN gets from one host to another. The frame takes
// no time unless the LAN is slow.
func (w *World) sendOnLAN(link string, from, to int, arrive func()) {
	loss, delay := w.lanQuality(link, linkLayer, from, to)
	if loss == 1 || w.chance(loss) {
		return
	}
	if delay == 0 {
		arrive()
		return
	}
	w.after(delay, arrive)
}

// lacksCarrier reports whether host i, which may be neighborIndex, has no carrier on an interface.
func (w *World) lacksCarrier(link string, i int) bool {
	return i != neighborIndex && !w.hosts[i].hasCarrier(link)
}

// setIsolated blocks or unblocks all traffic to and from host i on the client LAN.
func (l *clientLAN) setIsolated(i int, isolated bool) {
	for o := range l.blocked {
		l.blocked[i][o] = isolated
		l.blocked[o][i] = isolated
	}
}

// sendHello calls arrive if a hello frame that one host sends on an interface gets to another host.
func (w *World) sendHello(link string, from, to int, arrive func()) {
	if !w.lanOf(link).dropsHellos {
		w.sendOnLAN(link, from, to, arrive)
	}
}

// pingNeighbors calls onReply if a known neighbor on the LAN of an interface replies to a host in time.
func (w *World) pingNeighbors(link string, from int, onReply func()) {
	if w.hasLocalNeighbor(link, from) {
		onReply()
		return
	}
	if !w.lanOf(link).hasNeighbor {
		return
	}
	deadline := w.now + hello.ReplyTimeout
	arrive := func() {
		if w.now <= deadline {
			onReply()
		}
	}
	w.sendOnLAN(link, from, neighborIndex, func() { w.sendOnLAN(link, neighborIndex, from, arrive) })
}

// hasLocalNeighbor reports whether host i is split from the router together with a neighbor that
// replies.
func (w *World) hasLocalNeighbor(link string, i int) bool {
	f := w.lanFault(link)
	return f.withNeighbor && f.from.Has(i) && !w.lacksCarrier(link, i)
}

// lanFault returns the state of the client LAN of an interface.
func (w *World) lanFault(link string) networkFault {
	return w.net.faults[w.env.Networks.segmentOf(link)]
}
