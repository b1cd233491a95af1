package sim

import (
	"time"

	"github.com/quorate/quorate/internal/paths/pathstate"
)

// equivalentFaults translates f into the faults of a cluster with one network, which the oracle
// judges. Two hosts have a loss-free path if one network is faultless in both directions. A host
// with a fault between it and any client counts as one without carrier.
func (w *World) equivalentFaults(f faultSet) faultSet {
	const someLoss = 0.5 // the oracle only distinguishes loss from none
	out := faultSet{cut: f.cut, loss: f.loss, hosts: f.hosts}
	for a, from := range w.hosts {
		for _, link := range clientLinks {
			if w.hasLANFault(&f, link, a) {
				out.hosts[a].noCarrier = true
			}
		}
		for b, to := range w.hosts {
			switch {
			case a == b:
			case w.isCutOnAllNetworks(&f, from, to):
				out.cut[a][b] = true
			case !w.hasFaultlessNetwork(&f, from, to, w.isCutOnAllNetworks(&f, to, from)):
				out.loss[a][b] = max(f.loss[a][b], someLoss)
			}
		}
	}
	return out
}

// hasLANFault reports whether f has a fault between host i and the client on an interface.
func (w *World) hasLANFault(f *faultSet, link string, i int) bool {
	lan := f.networks[w.env.Networks.segmentOf(link)]
	return link == device && f.hosts[i].noCarrier || lan.affectsEitherWay(i, neighborIndex)
}

// hasErraticLAN reports whether only some of the traffic of h, which may be nil, passes a client LAN.
func (w *World) hasErraticLAN(link string, h *host) bool {
	f := w.lanFault(link)
	return h != nil && f.isErratic() && f.affectsEitherWay(h.i, neighborIndex)
}

// longestDelay returns how long a slow network can hold back news from a node.
func (w *World) longestDelay() (delay time.Duration) {
	for _, f := range w.net.faults {
		if f.kind == networkSlow {
			delay = max(delay, f.duration)
		}
	}
	return delay
}

// faultBetween returns the fault of one network as it applies to two hosts.
func (w *World) faultBetween(f *faultSet, path pathstate.Path, a, b *host) networkFault {
	if w.env.Networks.linkOf(path) == device && (f.hosts[a.i].noCarrier || f.hosts[b.i].noCarrier) {
		return networkFault{kind: networkUnplugged, from: allHosts, to: allHosts}
	}
	return f.networks[path]
}

// areCrossed reports whether the two networks pass opposite directions between hosts a and b, and only
// those. The hosts then exchange datagrams, but cannot connect.
func (f *faultSet) areCrossed(a, b int) bool {
	dropsOnly := func(n networkFault, from, to int) bool {
		return n.dropsAll() && n.affects(from, to) && !n.affects(to, from)
	}
	first, second := f.networks[firstNetwork], f.networks[secondNetwork]
	return dropsOnly(first, a, b) && dropsOnly(second, b, a) || dropsOnly(first, b, a) && dropsOnly(second, a, b)
}

func (f *faultSet) hasCrossedHosts() bool {
	return f.areCrossed(0, 1) || f.areCrossed(0, 2) || f.areCrossed(1, 2)
}

func (w *World) isCutOnAllNetworks(f *faultSet, from, to *host) bool {
	for _, path := range from.pathsTo(to) {
		if n := w.faultBetween(f, path, from, to); !n.affects(from.i, to.i) || !n.dropsAll() {
			return false
		}
	}
	return true
}

// hasFaultlessNetwork reports whether a network passes all packets from one host to another and,
// unless oneWay is set, back.
func (w *World) hasFaultlessNetwork(f *faultSet, from, to *host, oneWay bool) bool {
	for _, path := range from.pathsTo(to) {
		if n := w.faultBetween(f, path, from, to); !n.affects(from.i, to.i) && (oneWay || !n.affects(to.i, from.i)) {
			return true
		}
	}
	return false
}
