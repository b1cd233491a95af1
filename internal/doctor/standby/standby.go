// Package standby compares each standby with the owner of a group, to find what would keep the
// standby from serving the group's clients after a failover: a missing listener, a blocked port or a
// missing route. Health checks miss these faults, because they usually connect to 127.0.0.1.
//
// No configuration says which ports a service uses, so the owner is the model. The package only
// decides what to ask the nodes, and what their answers mean. docs/maintainers/reporting.md has the
// rules.
package standby

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// maxGaps limits the gaps that are reported for one standby.
const maxGaps = 10

// An AskFunc sends any number of queries to nodes, and returns an answer for each. The keys are instance IDs.
type AskFunc func(map[string]doctor.ServiceQuery) map[string]doctor.ServiceAnswer

// Input is what the coordinating node knows once the probes of doctor have finished.
type Input struct {
	Document fsm.Document
	Status   nodestatus.Status
	Replies  []doctor.Reply
	// HideClients keeps client addresses out of the messages.
	HideClients bool
}

// A comparison holds the state of one call to Compare.
type comparison struct {
	Input
	ask      AskFunc
	isVIP    map[netip.Addr]bool
	result   doctor.ServiceComparison
	doubtful map[uint16]bool // see doctor.ServiceComparison.DoubtfulPorts
}

// Compare compares the eligible standbys of each served group with its owner. It calls ask up to three
// times.
func Compare(in Input, ask AskFunc) doctor.ServiceComparison {
	c := &comparison{Input: in, ask: ask, isVIP: slicesx.Set(in.Document.Addrs()), doubtful: map[uint16]bool{}}
	pairs := c.describe(findPairs(in))
	standbys := map[string]bool{}
	ports := map[uint16]bool{}
	for _, p := range pairs {
		standbys[p.standby.name] = true
		for _, e := range p.endpoints {
			ports[e.Port()] = true
		}
		c.compareListeners(p)
		c.compareUnusedListeners(p)
	}
	tests := c.planPortTests(pairs)
	queries := map[string]doctor.ServiceQuery{}
	addRouteLookups(queries, pairs)
	addSYNs(queries, tests, forward)
	answers := c.ask(queries)
	for _, p := range pairs {
		c.compareRoutes(p, answers[p.standby.instance])
	}
	c.comparePorts(tests, answers)

	c.result.Standbys = slices.Sorted(maps.Keys(standbys))
	c.result.Ports = slices.Sorted(maps.Keys(ports))
	c.result.DoubtfulPorts = slices.Sorted(maps.Keys(c.doubtful))
	c.result.Gaps = limitGaps(c.result.Gaps)
	return c.result
}

// describe asks the nodes of the pairs for their services, and returns the pairs whose nodes have both
// answered.
func (c *comparison) describe(pairs []*pair) (described []*pair) {
	queries := map[string]doctor.ServiceQuery{}
	for _, p := range pairs {
		if p.owner.facts.AnswersServiceQueries && p.standby.facts.AnswersServiceQueries {
			queries[p.owner.instance] = doctor.ServiceQuery{Describe: true}
			queries[p.standby.instance] = doctor.ServiceQuery{Describe: true}
		}
	}
	answers := c.ask(queries)
	for _, p := range pairs {
		c.describeHost(p.owner, answers[p.owner.instance])
		c.describeHost(p.standby, answers[p.standby.instance])
		if p.owner.Service != nil && p.standby.Service != nil {
			p.findEndpoints()
			described = append(described, p)
		}
	}
	return described
}

func (c *comparison) describeHost(h *host, answer doctor.ServiceAnswer) {
	switch {
	case h.Service != nil: // the host is in an earlier pair too
	case !h.facts.AnswersServiceQueries:
		c.omit(h, "its listeners, ports and routes were not compared, because it does not describe them")
	case answer.Problem != "":
		c.omit(h, "its listeners, ports and routes were not compared: "+answer.Problem)
	case answer.Service != nil:
		h.setService(answer.Service)
	}
}

// omit records why a part of the comparison was not made for h, and casts doubt on the given ports.
// Only the first reason is kept for each host.
func (c *comparison) omit(h *host, reason string, ports ...uint16) {
	maps.Copy(c.doubtful, slicesx.Set(ports))
	if !slices.ContainsFunc(c.result.Omissions, func(o doctor.Omission) bool { return o.Node == h.name }) {
		c.result.Omissions = append(c.result.Omissions, doctor.Omission{Node: h.name, Reason: reason})
	}
}

// report records a gap of the pair's standby that concerns the given endpoints.
func (c *comparison) report(p *pair, gap doctor.ServiceGap, affected ...endpoint) {
	gap.Standby = p.standby.name
	for _, e := range affected {
		c.doubtful[e.Port()] = true
		gap.Groups = append(gap.Groups, e.vip.group)
	}
	gap.Groups = slices.Compact(gap.Groups)
	c.result.Gaps = append(c.result.Gaps, gap)
}

// limitGaps returns at most maxGaps distinct gaps of each standby, and prefers the harmful ones.
func limitGaps(all []doctor.ServiceGap) (kept []doctor.ServiceGap) {
	harmful := slicesx.Filter(all, func(g doctor.ServiceGap) bool { return !g.MayBeHarmless })
	harmless := slicesx.Filter(all, func(g doctor.ServiceGap) bool { return g.MayBeHarmless })
	messages := map[string][]string{} // by standby
	for _, gap := range slices.Concat(harmful, harmless) {
		if seen := messages[gap.Standby]; len(seen) < maxGaps && !slices.Contains(seen, gap.Message) {
			messages[gap.Standby] = append(seen, gap.Message)
			kept = append(kept, gap)
		}
	}
	return kept
}

// A host is a member that has replied to the probe.
type host struct {
	name, instance string
	nodeAddress    netip.Addr
	isDrained      bool
	facts          *doctor.Facts

	// The remaining fields are set by setService.
	*doctor.Service
	listeners    doctor.ListenerSet
	boundTo      map[uint16][]netip.Addr // the addresses of the listeners, by port
	servicePorts map[netip.Addr][]uint16 // the ports that are bound or used on each address
	sourceRouted map[netip.Addr]bool
	ownAddresses []netip.Prefix // those of all interfaces
	interfaceOf  map[string]int // the interface index of each VIP
}

func (h *host) setService(s *doctor.Service) {
	h.Service = s
	h.listeners = slicesx.Set(s.Listeners)
	h.sourceRouted = slicesx.Set(s.SourceRouted)
	for _, index := range slices.Sorted(maps.Keys(s.Addresses)) {
		h.ownAddresses = append(h.ownAddresses, s.Addresses[index]...)
	}
	h.interfaceOf = map[string]int{}
	for _, i := range h.facts.Interfaces {
		for _, vip := range i.VIPs {
			h.interfaceOf[vip] = i.Index
		}
	}
	h.boundTo = map[uint16][]netip.Addr{}
	for _, l := range s.Listeners {
		h.boundTo[l.Port()] = append(h.boundTo[l.Port()], l.Addr())
	}
	h.servicePorts = map[netip.Addr][]uint16{}
	all := slices.Concat(s.Listeners, s.Used)
	slices.SortFunc(all, netip.AddrPort.Compare)
	for _, e := range slices.Compact(all) {
		h.servicePorts[e.Addr()] = append(h.servicePorts[e.Addr()], e.Port())
	}
}

// findHosts returns the members that have replied to the probe, in the order of their names.
func findHosts(in Input) (hosts []*host) {
	for _, m := range in.Status.Members {
		reply, _ := slicesx.Find(in.Replies, func(r doctor.Reply) bool { return r.Instance == m.Instance })
		address, err := netip.ParseAddrPort(m.Address)
		if reply.Facts != nil && err == nil && m.Role != fsm.Witness.String() {
			hosts = append(hosts, &host{
				name: m.Name, instance: m.Instance, nodeAddress: address.Addr(), isDrained: m.Drained, facts: reply.Facts,
			})
		}
	}
	slices.SortFunc(hosts, func(a, b *host) int { return cmp.Compare(a.name, b.name) })
	return hosts
}

// isEligible reports whether h could take over the group with the given index in doc. A node that could
// not has a finding of its own, or is not meant to serve the group.
func (h *host) isEligible(doc *fsm.Document, index int) bool {
	s := h.facts.Standby
	isCurrent := s != nil && s.Revision == doc.Revision && index < len(s.Groups)
	return isCurrent && s.Groups[index] < doctor.Failing && !h.isDrained
}
