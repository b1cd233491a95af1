package sim

// Each client LAN has a client behind a router. The router learns the MAC address of a VIP from the
// announcements that reach it, or by asking if it has no entry. Like a router that keeps its entries
// for hours, it never asks again.

// announceToRouter sends an announcement of VIP a, which has passed the fence, to the router.
func (h *host) announceToRouter(link string, a int) {
	lan := h.w.lanOf(link)
	h.w.sendOnLAN(link, h.i, neighborIndex, func() {
		if lan.arpCache[a] != h {
			h.w.tracef("the router on %s learns that n%d has %s", link, h.i+1, zonedAddrs[a])
		}
		lan.arpCache[a] = h
	})
}

// pingVIP sends a packet from the client on the LAN of an interface to VIP a, and reports whether the
// reply arrives. A client retries, so a lossy or slow LAN does not make the VIP count as down.
func (w *World) pingVIP(link string, a int) bool {
	holder := w.Holder(a)
	if holder == nil {
		return false
	}
	lan := w.lanOf(link)
	if lan.arpCache[a] == nil && w.reachesRouter(link, linkLayer, holder) {
		lan.arpCache[a] = holder
	}
	return lan.arpCache[a] == holder && w.reachesRouter(link, ipLayer, holder)
}

// reachesRouter reports whether any packets pass in both directions between h and the router.
func (w *World) reachesRouter(link string, l layer, h *host) bool {
	there, _ := w.lanQuality(link, l, neighborIndex, h.i)
	back, _ := w.lanQuality(link, l, h.i, neighborIndex)
	return there < 1 && back < 1
}
