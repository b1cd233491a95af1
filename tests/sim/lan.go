package sim

import (
	"time"

	"github.com/quorate/quorate/internal/paths/pathstate"
	"github.com/quorate/quorate/vipctl/hello"
)

// A clientLAN is the network that carries the VIPs. See also NetworkLayout.HasClients.
// Unless a networkFault affects them, hellos use no random numbers, so they do not change the other
// faults of a seed.
type clientLAN struct {
	blocked [maxHosts + 1][maxHosts + 1]bool // blocked paths, indexed [from][to]
	// A known neighbor outside the cluster replies to any host that reaches it.
	hasNeighbor bool
}

// neighborIndex is the index of the outside neighbor in clientLAN.blocked.
const neighborIndex = maxHosts

// sendOnLAN calls arrive if a frame on the client LAN gets from one host to another. The frame takes
// no time unless the LAN is slow.
func (w *World) sendOnLAN(from, to int, arrive func()) {
	var loss float64
	var delay time.Duration
	for _, path := range pathstate.Both {
		if w.env.Networks.HasClients[path] {
			loss, delay = w.pathQuality(path, from, to)
		}
	}
	if w.lan.blocked[from][to] || w.lacksCarrier(from) || w.lacksCarrier(to) || w.chance(loss) {
		return
	}
	if delay == 0 {
		arrive()
		return
	}
	w.after(delay, arrive)
}

// lacksCarrier reports whether host i, which may be neighborIndex, has no carrier on the client LAN.
func (w *World) lacksCarrier(i int) bool { return i != neighborIndex && w.hosts[i].noCarrier }

// setIsolated blocks or unblocks all traffic to and from host i on the client LAN.
func (l *clientLAN) setIsolated(i int, isolated bool) {
	for o := range l.blocked {
		l.blocked[i][o] = isolated
		l.blocked[o][i] = isolated
	}
}

// sendHello calls arrive if a hello frame that one host sends on an interface gets to another host.
func (w *World) sendHello(link string, from, to int, arrive func()) {
	if link == device {
		w.sendOnLAN(from, to, arrive)
	}
}

// pingNeighbors calls onReply if a known neighbor on the LAN of an interface replies to a host in time.
func (w *World) pingNeighbors(link string, from int, onReply func()) {
	if link != device || !w.lan.hasNeighbor {
		return
	}
	deadline := w.now + hello.ReplyTimeout
	arrive := func() {
		if w.now <= deadline {
			onReply()
		}
	}
	w.sendOnLAN(from, neighborIndex, func() { w.sendOnLAN(neighborIndex, from, arrive) })
}
