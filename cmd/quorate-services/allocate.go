package main

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/cmd/quorate-services/internal/pool"
	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// poolSourcesHint is the advice for a pool that the controller does not see.
const poolSourcesHint = "if the IPAddressPool exists, add its namespace to --pool-namespaces, or read its events"

// assignRequested gives a Service the address that it requests explicitly, if that address is
// available.
func (pl *plan) assignRequested(c *claim, v4 bool) {
	want := requestedAddr(c.svc, v4)
	if !want.IsValid() || want == c.assignedAddr(v4) {
		return
	}
	if reason := cmp.Or(pl.checkRequest(c.svc, want), pl.checkSharing(c, want)); reason != "" {
		c.setProblem("AddressRefused", "VIP %s %s", want, reason+otherAddressHint(c.svc))
		return
	}
	pl.grantRequest(c, want)
}

func (pl *plan) grantRequest(c *claim, want netip.Addr) {
	if c.sharingConflict {
		c.sharingConflict = false
		c.setProblem("", "")
	}
	pl.assign(c, want)
}

// checkRequest returns why a Service cannot be given the address a even if no other Service has it
// as its VIP, or "" if it can.
func (pl *plan) checkRequest(s *corev1.Service, a netip.Addr) string {
	reason := cmp.Or(pl.checkPool(s, a), pl.checkOtherUses(s, a))
	if reason == "" && pl.claimsByAddr[a] == nil {
		return pl.checkCapacity()
	}
	return reason
}

// checkPool returns why no pool offers the address a to a Service, or "" if one does.
func (pl *plan) checkPool(s *corev1.Service, a netip.Addr) string {
	if pl.pools.FindContaining(s, a) != nil {
		return ""
	}
	p, found := slicesx.Find(pl.pools, func(p *pool.Pool) bool { return !p.Retired && p.Spans(a) })
	ignored, isIgnored := pl.ignoredPools.Spanning(a)
	switch {
	case !found && isIgnored:
		return "is in " + ignored.String()
	case !found:
		return "is not in any pool that the controller sees: add it to spec.addresses of an IPAddressPool " +
			"or to --pool; " + poolSourcesHint
	case !p.IsUsable(a):
		return "is excluded by spec.avoidBuggyIPs of IPAddressPool " + p.Name
	case !p.Allows(s):
		return "is in IPAddressPool " + p.Name + ", whose spec.serviceAllocation does not select this Service"
	case isIgnored && ignored.Name == service.RequestedPool(s):
		return "is in " + ignored.String()
	}
	return fmt.Sprintf("is not in the pool %.253q, which %s selects", service.RequestedPool(s), service.PoolField(s))
}

// checkOtherUses returns what keeps a Service from getting the address a, apart from the pools and
// the VIPs of other Services, or "" if nothing does.
func (pl *plan) checkOtherUses(s *corev1.Service, a netip.Addr) string {
	uses := pl.otherUses(s, a)
	return cmp.Or(uses[:]...)
}

// usesByKind holds a description for each kind of use that keeps an address from a Service, or "".
type usesByKind [6]string

func (pl *plan) otherUses(s *corev1.Service, a netip.Addr) usesByKind {
	var byNode, byService string
	if pl.isNodeAddr[a] {
		byNode = pl.foreign[a]
	} else {
		byService = pl.foreign[a]
	}
	return usesByKind{
		pl.reserved[a], byNode, byService, pl.subnetAddrs[a], pl.refusals[a].reason, pl.checkExternalIPs(s, a),
	}
}

// checkExternalIPs returns why spec.externalIPs of another Service reserves the address a, or "".
// A Service with different ports may still ask for the address, from the same namespace or with the
// same sharing key, or join the Services that already have it as their VIP.
func (pl *plan) checkExternalIPs(s *corev1.Service, a netip.Addr) string {
	for _, o := range pl.externalIPUsers[a] {
		if o.UID == s.UID {
			continue
		}
		use := "is in spec.externalIPs of Service " + service.Key(o)
		if port, found := commonPort(s, o); found {
			return use + cmp.Or(explainDeletion(o), fmt.Sprintf(", which also uses port %d in spec.ports", port))
		}
		key := service.SharingKey(s)
		related := s.Namespace == o.Namespace || key != "" && key == service.SharingKey(o)
		agreed := related && slices.Contains(service.RequestedAddrs(s), a)
		if !agreed && pl.claimsByAddr[a] == nil {
			return use + cmp.Or(explainDeletion(o), sharingHint)
		}
	}
	return ""
}

// checkCapacity returns the reason why no more VIPs can be added, or "" if there is capacity left.
func (pl *plan) checkCapacity() string {
	if len(pl.claimsByAddr) < pl.maxVIPs {
		return ""
	}
	return fmt.Sprintf("cannot be added, because a cluster supports at most %d VIPs: delete a Service, "+
		"or let Services share VIPs with the annotation quorate/share", config.MaxGroups)
}

// assignFromPool gives a shareable or else a free VIP to a Service that requests no specific address.
func (pl *plan) assignFromPool(c *claim, v4 bool) {
	if !pl.needsPoolAddr(c, v4) {
		return
	}
	if reason := pl.refusals[familyKey{c.svc.UID, v4}].reason; reason != "" {
		c.setFamilyProblem(v4, "AddressRefused", "%s", reason)
		return
	}
	pools := pl.candidatePools(c, v4)
	if a := pl.firstShared(c, pools, v4); a.IsValid() {
		pl.assign(c, a)
		return
	}
	if reason := pl.checkCapacity(); reason != "" {
		c.setFamilyProblem(v4, "AddressRefused", "a new VIP %s", reason)
		return
	}
	for _, p := range pools {
		if a := pl.firstFree(c, p, v4); a.IsValid() {
			pl.assign(c, a)
			return
		}
	}
	if !isOptionalFamily(c.svc, v4) {
		c.setProblem("PoolEmpty", "%s", pl.explainNoAddress(c.svc, v4)+pl.explainSkipped(c.svc, pools, v4))
	}
}

// needsPoolAddr reports whether the controller must choose an address of one family for a Service.
// A Service that already has one gives it up only to move to a pool that it names.
func (pl *plan) needsPoolAddr(c *claim, v4 bool) bool {
	invalidRequest := service.RequestedAddrsText(c.svc) != "" && len(service.RequestedAddrs(c.svc)) == 0
	if invalidRequest || c.sharingConflict || requestedAddr(c.svc, v4).IsValid() {
		return false
	}
	current := c.assignedAddr(v4)
	return !current.IsValid() || service.RequestedPool(c.svc) != "" && pl.pools.FindContaining(c.svc, current) == nil
}

// candidatePools returns the pools from which a Service may get an address of one family, best
// first. A dual-stack Service prefers a pool that also provides its other address.
func (pl *plan) candidatePools(c *claim, v4 bool) []*pool.Pool {
	other := c.assignedAddr(!v4)
	needsOther := len(c.svc.Spec.IPFamilies) == 2 && pl.needsPoolAddr(c, !v4)
	var both, rest []*pool.Pool
	for _, p := range pl.pools.ForService(c.svc) {
		hasOther := other.IsValid() && p.Contains(other)
		requested := service.RequestedPool(c.svc) != "" || hasOther && other == requestedAddr(c.svc, !v4)
		if p.ExplicitOnly && !requested {
			continue
		}
		if hasOther || needsOther && pl.hasAvailable(c, p, !v4) {
			both = append(both, p)
		} else {
			rest = append(rest, p)
		}
	}
	return append(both, rest...)
}

// hasAvailable reports whether p has an address of one family that is free or that c can share.
func (pl *plan) hasAvailable(c *claim, p *pool.Pool, v4 bool) bool {
	return pl.firstFree(c, p, v4).IsValid() || pl.firstShared(c, []*pool.Pool{p}, v4).IsValid()
}

// firstShared returns a VIP of a Service with the same sharing key that c can share, or the zero Addr.
// It prefers the first of the pools, and then the oldest Service.
func (pl *plan) firstShared(c *claim, pools []*pool.Pool, v4 bool) netip.Addr {
	key := service.SharingKey(c.svc)
	if key == "" {
		return netip.Addr{}
	}
	sameKey := slicesx.Filter(pl.claims, func(o *claim) bool { return service.SharingKey(o.svc) == key })
	for _, p := range pools {
		for _, o := range sameKey {
			a := o.assignedAddr(v4)
			if a.IsValid() && p.Contains(a) && pl.checkSharing(c, a) == "" && pl.checkOtherUses(c.svc, a) == "" {
				return a
			}
		}
	}
	return netip.Addr{}
}

// firstFree returns the first address of p that no Service has and that c may use, or the zero Addr.
func (pl *plan) firstFree(c *claim, p *pool.Pool, v4 bool) netip.Addr {
	return p.FirstFree(v4, func(a netip.Addr) bool {
		return pl.claimsByAddr[a] == nil && pl.checkOtherUses(c.svc, a) == ""
	})
}

// explainNoAddress returns why no pool has an address of one family for a Service.
func (pl *plan) explainNoAddress(s *corev1.Service, v4 bool) string {
	name := service.RequestedPool(s)
	visible := slices.ContainsFunc(pl.pools, func(p *pool.Pool) bool {
		return !p.Retired && (name == "" || p.Name == name)
	})
	allowed := pl.pools.ForService(s)
	ignored, isIgnored := pl.ignoredPools.Named(name)
	switch {
	case !visible && isIgnored:
		return service.PoolField(s) + " selects " + ignored.String()
	case !visible && name != "":
		return fmt.Sprintf("the controller sees no pool %.253q: correct %s; %s",
			name, service.PoolField(s), poolSourcesHint)
	case !visible:
		return "the controller sees no pool: create an IPAddressPool or set --pool; " + poolSourcesHint
	case len(allowed) == 0:
		return "this Service may use no pool: change spec.serviceAllocation of an IPAddressPool to select it"
	case name == "" && !slices.ContainsFunc(allowed, func(p *pool.Pool) bool { return !p.ExplicitOnly }):
		return "no pool assigns addresses automatically: select one with " + service.PoolField(s) +
			", or set spec.autoAssign of an IPAddressPool to true"
	}
	family := corev1.IPv6Protocol
	if v4 {
		family = corev1.IPv4Protocol
	}
	return fmt.Sprintf("no pool has a free %s address for this Service: extend spec.addresses of an IPAddressPool "+
		"or --pool, delete a Service, or select another pool with %s", family, service.PoolField(s))
}

// explainSkipped returns why no address of one family in the pools is free for a Service. The result
// has a sentence for each kind of reason, and each starts with the period that ends the preceding one.
func (pl *plan) explainSkipped(s *corev1.Service, pools []*pool.Pool, v4 bool) string {
	var assigned int
	var examples usesByKind
	var counts [len(examples)]int
	for _, p := range pools {
		for a := range p.UsableAddrs(v4) {
			uses := pl.otherUses(s, a)
			kind := slices.IndexFunc(uses[:], func(use string) bool { return use != "" })
			if kind < 0 || pl.claimsByAddr[a] != nil {
				assigned++
				continue
			}
			if counts[kind] == 0 {
				examples[kind] = a.String() + " " + uses[kind]
			}
			counts[kind]++
		}
	}
	var text strings.Builder
	for kind, example := range examples {
		if example != "" {
			text.WriteString(". " + example)
		}
		if counts[kind] > 1 {
			fmt.Fprintf(&text, " (and %d more for a similar reason)", counts[kind]-1)
		}
	}
	if assigned > 0 {
		fmt.Fprintf(&text, ". Other Services have %d of the addresses", assigned)
	}
	return text.String()
}

// reportIgnoredRequests reports requested addresses that are invalid, or that do not fit the IP
// families of the Service. That is only a warning if another requested address does fit.
func (c *claim) reportIgnoredRequests() {
	text := service.RequestedAddrsText(c.svc)
	if text == "" {
		return
	}
	fitting := slicesx.Filter(ipFamilies(c.svc), func(v4 bool) bool { return requestedAddr(c.svc, v4).IsValid() })
	const advice = "give one IP address, such as 10.0.0.210, for each of spec.ipFamilies %v, separated by a comma"
	args := []any{text, service.AddressField(c.svc), c.svc.Spec.IPFamilies}
	switch {
	case len(fitting) == 0:
		c.setProblem("AddressRefused", "the requested address %.100q in %s is invalid: "+advice, args...)
	case len(fitting) < len(strings.Split(text, ",")):
		c.setWarning("AddressRefused", "part of the request %.100q in %s is ignored: "+advice, args...)
	}
}
