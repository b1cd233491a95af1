package agent

import (
	"context"
	"net/netip"
	"sync"

	"github.com/quorate/quorate/internal/agent/core"
)

// probeAll starts the address conflict probes of all core.Probe effects together. Interfaces are
// probed concurrently, because a host can have hundreds of them.
func (a *Agent) probeAll(effects []core.Effect) {
	var links []string
	requestsByLink := map[string][]probeRequest{}
	for _, e := range effects {
		e, ok := e.(core.Probe)
		if !ok {
			continue
		}
		perLink := groupByLink(e.Addrs)
		r := &probeResult{pendingLinks: len(perLink), event: core.Probed{Group: e.Group, Gen: e.Gen}}
		for _, l := range perLink {
			if requestsByLink[l.link] == nil {
				links = append(links, l.link)
			}
			requestsByLink[l.link] = append(requestsByLink[l.link], probeRequest{r, core.PlainAddrs(l.addrs)})
		}
	}
	for _, link := range links {
		a.probeLink(link, requestsByLink[link])
	}
}

// A probeRequest holds the addresses of one group on one interface.
type probeRequest struct {
	result *probeResult
	addrs  []netip.Addr
}

// A probeResult collects a group's probe results. It is complete when every interface has reported.
type probeResult struct {
	mu           sync.Mutex
	pendingLinks int
	event        core.Probed
}

// addLinkResult records the result for one interface and reports whether it was the last one.
func (r *probeResult) addLinkResult(addr netip.Addr, mac string, err error) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if mac != "" || err != nil {
		r.event.Addr = addr
		r.event.MAC = mac
		r.event.Err = err
	}
	r.pendingLinks--
	return r.pendingLinks == 0
}

// probeLink probes the addresses of many groups on one interface in a single call. With one socket
// per group, every socket would receive the probes of all the others. On a conflict or an error,
// the requests are bisected and probed again until the affected group is identified.
func (a *Agent) probeLink(link string, requests []probeRequest) {
	a.cfg.Executor.SubmitTask(0, func(ctx context.Context) {
		var all []netip.Addr
		for _, req := range requests {
			all = append(all, req.addrs...)
		}
		addr, mac, found, err := a.cfg.Host.Probe(ctx, link, all)
		if len(requests) > 1 && (found || err != nil) {
			a.probeLink(link, requests[:len(requests)/2])
			a.probeLink(link, requests[len(requests)/2:])
			return
		}
		if !found {
			mac = nil // a Host may return a MAC address even without a conflict
		}
		for _, req := range requests {
			if req.result.addLinkResult(addr, mac.String(), err) {
				a.Post(req.result.event)
			}
		}
	})
}
