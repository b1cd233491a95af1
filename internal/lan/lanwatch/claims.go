package lanwatch

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/lan"
)

const (
	// claimWatchDebounce is how long to wait after the held addresses change before reopening the
	// sockets that watch for other hosts claiming them. A node often starts or stops serving many
	// groups at once.
	claimWatchDebounce = 20 * time.Millisecond
	// claimWatchRetryInterval is the delay before a failed watch is retried.
	claimWatchRetryInterval = time.Second
)

// A claimWatchSet manages one watch per interface for other hosts that claim a VIP held here. It is
// not safe for concurrent use.
type claimWatchSet struct {
	watcher *Watcher
	ctx     context.Context
	byLink  map[string]*claimWatch
	wg      sync.WaitGroup
}

// A claimWatch is the running watch, on one interface, for other hosts that claim this host's VIPs.
type claimWatch struct {
	addrs []netip.Addr
	stop  context.CancelFunc
}

// WatchClaims replaces the addresses of a group whose claims are reported even while they are not held.
func (w *Watcher) WatchClaims(e core.WatchClaims) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.alsoWatched[e.Group] {
		delete(w.linkLocked(a.Link).watched, a.Prefix.Addr())
	}
	delete(w.alsoWatched, e.Group)
	for _, a := range e.Addrs {
		w.linkLocked(a.Link).watched[a.Prefix.Addr()] = true
		w.alsoWatched[e.Group] = append(w.alsoWatched[e.Group], a)
	}
	w.heldChanged.Notify()
}

// watchedByLink is like heldByLink, but includes the addresses from WatchClaims.
func (w *Watcher) watchedByLink() map[string][]netip.Addr {
	out := w.heldByLink()
	w.mu.Lock()
	defer w.mu.Unlock()
	for link, state := range w.links {
		if len(state.watched) > 0 {
			all := slices.AppendSeq(out[link], maps.Keys(state.watched))
			slices.SortFunc(all, netip.Addr.Compare)
			out[link] = slices.Compact(all)
		}
	}
	return out
}

// sync starts and stops watches so that exactly the addresses in want, keyed by interface, are
// watched.
func (s *claimWatchSet) sync(want map[string][]netip.Addr) {
	for link, c := range s.byLink {
		if !slices.Equal(c.addrs, want[link]) {
			c.stop()
			delete(s.byLink, link)
		}
	}
	for link, addrs := range want {
		if s.byLink[link] != nil {
			continue
		}
		ctx, stop := context.WithCancel(s.ctx)
		s.byLink[link] = &claimWatch{addrs, stop}
		s.wg.Go(func() { s.watcher.watchClaims(ctx, link, addrs) })
	}
}

// watchClaims listens for claims on one interface until ctx is cancelled. If the interface
// disappears, it retries until the interface is back.
func (w *Watcher) watchClaims(ctx context.Context, link string, addrs []netip.Addr) {
	for pause := claimWatchDebounce; syncx.Sleep(ctx, pause); pause = claimWatchRetryInterval {
		err := w.kernel.WatchClaims(ctx, link, addrs, func(c lan.Claim) { w.onClaim(link, c) })
		if err != nil && w.logLimit.Allow("claims "+link) {
			w.log.Warn("failed to watch for address conflicts; retrying", "link", link, "error", err)
		}
	}
}

// onClaim reports to the agent that another host claims a watched VIP. It reports at most ten
// claims per second for each address and only counts the rest. Claims from the group's virtual MAC
// address are ignored, because all routers of the group share it.
func (w *Watcher) onClaim(link string, c lan.Claim) {
	for _, g := range w.index.GroupsWith(w.doc(), c.Addr) {
		if g.VMAC && slices.Equal(c.MAC, host.VirtualMAC(g, c.Addr).MAC()) {
			return
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	state := w.linkLocked(link)
	isWatched := func(a netip.Addr) bool { return state.held[a] || state.watched[a] }
	w.claims.Keep(isWatched)
	if !isWatched(c.Addr) {
		return
	}
	if count, report := w.claims.Record(w.now(), c.Addr, 1+c.Dropped); report {
		w.post(core.AddressClaimed{Link: link, Addr: c.Addr, MAC: c.MAC.String(), Count: count})
	}
}
