package agent

import (
	"context"
	"net/netip"
	"sync"

	"github.com/quorate/quorate/internal/agent/core"
)

// probeAll asks the LANs about the addresses of all groups that have to be probed, at once. Each device is asked beside the others, because a host can have
// hundreds of them.
func (a *Agent) probeAll(effects []core.Effect) {
	var links []string
	requestsByLink := map[string][]probeRequest{}
	for _, e := range effects {
		e, ok := e.(core.Probe)
		if !ok {
			continue
		}
		perLink := groupByLink(e.Addrs, false)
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

// A question is about the addresses that a group has on one device.
type probeRequest struct {
	result *probeResult
	addrs  []netip.Addr
}

// A reply to the core is complete when the group's last device is through.
type probeResult struct {
	mu           sync.Mutex
	pendingLinks int
	event        core.Probed
}

// with adds what was heard on one device, and reports whether that was the last one.
func (r *probeResult) addLinkResult(addr netip.Addr, mac string, err error) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if mac != "" || err != nil {
		r.event.Addr, r.event.MAC, r.event.Err = addr, mac, err
	}
	r.pendingLinks--
	return r.pendingLinks == 0
}

// probeOn asks about the addresses of many groups on one device. With a socket for each group, every socket would hear the questions
// of all others. If another host has one of the addresses, or something fails, both halves of the groups are asked about once more,
// until it is known which group that concerns.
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
			mac = nil // a Host need not leave it out
		}
		for _, req := range requests {
			if req.result.addLinkResult(addr, mac.String(), err) {
				a.Post(req.result.event)
			}
		}
	})
}
