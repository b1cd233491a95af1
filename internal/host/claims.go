package host

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/lan"
)

const (
	// watchSettles is how long a change of the held addresses is waited for, before the sockets are opened anew: groups
	// often come and go together.
	claimWatchDebounce = 20 * time.Millisecond
	// watchAgain is the pause before a watch that failed is tried again.
	claimWatchRetryInterval = time.Second
)

// watches are the devices on which this host listens for others that claim an address which is held here. They belong
// to one goroutine.
type claimWatchers struct {
	lan    *LAN
	ctx    context.Context
	byLink map[string]*claimWatch
	wg     sync.WaitGroup
}

// A claimWatch is the watch on one device.
type claimWatch struct {
	addrs []netip.Addr
	stop  context.CancelFunc
}

// follow listens for claims to the given addresses, by device, and to no others.
func (w *claimWatchers) sync(held map[string][]netip.Addr) {
	for link, c := range w.byLink {
		if !slices.Equal(c.addrs, held[link]) {
			c.stop()
			delete(w.byLink, link)
		}
	}
	for link, addrs := range held {
		if w.byLink[link] != nil {
			continue
		}
		ctx, stop := context.WithCancel(w.ctx)
		w.byLink[link] = &claimWatch{addrs, stop}
		w.wg.Go(func() { w.lan.watchClaims(ctx, link, addrs) })
	}
}

// watch listens on one device until ctx ends. If the device is gone, it tries again until the device is back.
func (l *LAN) watchClaims(ctx context.Context, link string, addrs []netip.Addr) {
	for pause := claimWatchDebounce; syncx.Sleep(ctx, pause); pause = claimWatchRetryInterval {
		err := l.kernel.WatchClaims(ctx, link, addrs, func(c lan.Claim) { l.onClaim(link, c) })
		if err != nil && l.logLimit.Allow("claims "+link) {
			l.log.Warn("cannot listen for others that say they have an address of ours; it is tried again", "link", link, "error", err)
		}
	}
}

// claimed tells the agent that another host claims an address which is held here. It does so at most ten times a second
// for each address, and only counts the other claims. It ignores claims from the group's virtual MAC address, because
// all routers of the group have that.
func (l *LAN) onClaim(link string, c lan.Claim) {
	for _, g := range l.index.GroupsWith(l.doc(), c.Addr) {
		if g.VMAC && slices.Equal(c.MAC, virtualMAC(g, c.Addr).MAC()) {
			return
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	held := l.linkLocked(link).held
	l.claims.Keep(func(a netip.Addr) bool { return held[a] })
	if !held[c.Addr] {
		return
	}
	if count, report := l.claims.Heard(l.now(), c.Addr, 1+c.Dropped); report {
		l.post(core.AddressClaimed{Link: link, Addr: c.Addr, MAC: c.MAC.String(), Count: count})
	}
}
