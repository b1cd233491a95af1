package main

// This file explains why nodes do not hold a VIP. The daemon's sentences give advice for hosts and
// configuration files, so conditions are built only from its codes and typed fields.

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/cmd/quorate-services/internal/pool"
	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const (
	addressInUseHint  = "stop the load balancer or other program that uses it"
	addressOnNodeText = "the node already has the address for another purpose; " + addressInUseHint
	daemonLogHint     = `read the log of the container "quorate" on the node`
)

// otherAddressHint returns the sentence that follows the reason why an address is unavailable.
func otherAddressHint(s *corev1.Service) string {
	return ". To use another address, set " + service.AddressField(s)
}

// finalizersURL is the procedure that removes the finalizer of a previous load balancer.
const finalizersURL = finding.ManualBaseURL + "docs/kubernetes/services.md#remove-the-old-finalizer"

// explainDeletion returns a clause to follow the name of a Service whose deletion waits for finalizers,
// or "" for any other Service. Such a Service keeps its addresses, because kube-proxy still serves them.
func explainDeletion(s *corev1.Service) string {
	if s.DeletionTimestamp == nil || len(s.Finalizers) == 0 {
		return ""
	}
	return ", whose deletion waits for the finalizer " + humanize.JoinTruncated(s.Finalizers) +
		"; remove a finalizer whose controller no longer runs (" + finalizersURL + ")"
}

// interfaceField names the setting that selects the interface of the VIP a.
func (pl *plan) interfaceField(a netip.Addr) string {
	if p, found := slicesx.Find(pl.pools, func(p *pool.Pool) bool { return p.Contains(a) }); found && !p.FromFlag {
		return "spec.interfaces of the L2Advertisement for pool " + p.Name
	}
	return "the flag --interface"
}

// explainRejection returns why the daemon rejected the group g, and what to change.
func (pl *plan) explainRejection(g group, e api.KeyError) string {
	setInterface := "set " + pl.interfaceField(g.addr) + " to the interface that faces the clients"
	switch e.Code {
	case config.CodeNoInterface:
		return "the node has no interface " + g.Interface + "; " + setInterface
	case config.CodeNoSubnet:
		return "the address is not in any subnet of the node; " + setInterface + ", or correct the pool's addresses"
	case config.CodeAmbiguousSubnet:
		return "the address is in the subnets of several interfaces; " + setInterface
	case config.CodeAddressInUse:
		return addressOnNodeText
	case config.CodeNeedsBPFFence:
		return "the node cannot keep connections; remove the annotation " + keepOnFailoverAnnotation.name
	}
	return "the address cannot be used as a VIP; check spec.addresses of its IPAddressPool or --pool, and " +
		pl.interfaceField(g.addr) + `. The log of the container "services" has the details`
}

// explainExclusion returns why the plan or the state of a member keeps the VIP a off that member,
// and what to change. It returns "" if neither does.
func (pl *plan) explainExclusion(a netip.Addr, member string) string {
	placed, found := pl.placements[a]
	rejection := pl.refusals[placementKey{a, placed.iface, member}].reason
	switch {
	case !found:
		return ""
	case pl.cannotForward[member] != "":
		return "the node " + pl.cannotForward[member]
	case !placed.selects(member):
		return "spec.nodeSelectors of the L2Advertisement does not select the node"
	case pl.excludedNodes[member]:
		return "the node has the label " + corev1.LabelNodeExcludeBalancers +
			"; remove the label, or set --ignore-exclude-lb (Helm value services.ignoreExcludeLB)"
	case rejection != "":
		return rejection
	case pl.isOnOtherLAN(a, member):
		return pl.subnets.explainOtherLAN(member, placed.iface, a)
	case !slices.Contains(placed.capable, member):
		return "spec.interfaces of the node's L2Advertisement lacks " + placed.iface + ", which the other nodes use; " +
			"interface names can differ only if the VIP is in a subnet of each node"
	case pl.unreachable[member]:
		return "the quorate pod is not running or is unreachable"
	case pl.drained[member]:
		return "the node is drained in quorate; run `quorate undrain` in its quorate pod with kubectl exec"
	case slices.Contains(placed.allowed, member):
		return ""
	case pl.cordoned[member]:
		return "the node is cordoned (spec.unschedulable)"
	case pl.leaving[member]:
		return "the DaemonSet no longer selects the node"
	case pl.late[member].vips[a]:
		return "the container \"services\" of the quorate pod has not closed the VIP's other ports; see its log"
	}
	return "the node's condition Ready is False"
}

// explainCandidate returns why a node that the plan allows does not hold the VIP a.
func (pl *plan) explainCandidate(a netip.Addr, c fsm.Candidate) string {
	reports := func(u election.Unfit) bool { return slices.Contains(c.Unfit, u.String()) }
	switch {
	case reports(election.UnfitNoDevice):
		return "the node has no interface for the address; check " + pl.interfaceField(a)
	case reports(election.UnfitNoCarrier), reports(election.UnfitNoLAN), reports(election.UnfitCutOff):
		return "the interface is down or disconnected; repair the link, or change " + pl.interfaceField(a)
	case reports(election.UnfitConflict):
		return "another host has the address; " + addressInUseHint
	case reports(election.UnfitManualAddress):
		return addressOnNodeText + ", or request another address with the annotation quorate/address"
	case reports(election.UnfitKernelRefused):
		return "the kernel does not accept the address; check that the node supports each of spec.ipFamilies, and " +
			daemonLogHint
	case len(c.Unfit) > 0:
		return "the node is ineligible (" + humanize.Join(c.Unfit) + "); " + daemonLogHint
	}
	return "the node has not brought up the VIP; " + daemonLogHint
}

// explainOutage completes a sentence about the owner of the VIP a, for an outage that the daemon
// reports although the owner holds the VIP.
func (pl *plan) explainOutage(a netip.Addr, id finding.ID) string {
	text := "does not answer clients; run `quorate status` in its quorate pod with kubectl exec"
	if id == finding.NoLAN {
		text = "is cut off from the VIP's LAN; check the VLAN and the switch port, or change " + pl.interfaceField(a)
	}
	return text + " (finding " + string(id) + ")"
}

// explainByNode returns one sentence for each distinct, non-empty result of explain, with the
// nodes to which it applies. Each sentence starts with the period that ends the preceding one.
func (pl *plan) explainByNode(members []string, explain func(member string) string) string {
	var reasons []string
	nodes := map[string][]string{}
	for _, m := range members {
		reason := explain(m)
		if reason != "" && nodes[reason] == nil {
			reasons = append(reasons, reason)
		}
		nodes[reason] = append(nodes[reason], pl.nodeName(m))
	}
	return strings.Join(slicesx.Map(reasons, func(reason string) string {
		return ". On " + humanize.JoinTruncated(nodes[reason]) + ", " + reason
	}), "")
}

// explainDown returns the reason why no node serves the VIP a, and reports whether the address
// has proved to be unusable.
func (p *statusPass) explainDown(
	ctx context.Context, a netip.Addr, v nodestatus.VIPStatus,
) (reason string, refused bool) {
	if v.Conflict != nil {
		return "is in use by another host, with MAC address " + v.Conflict.MAC + "; " + addressInUseHint, true
	}
	candidates := p.candidates(ctx, v.Name)
	reason = p.plan.explainByNode(p.plan.members, func(member string) string {
		c, _ := slicesx.Find(candidates, func(c fsm.Candidate) bool { return c.Name == member })
		return cmp.Or(p.plan.explainExclusion(a, member), p.plan.explainCandidate(a, c))
	})
	if slices.ContainsFunc(candidates, kernelRefused) {
		return "is down" + reason, allKernelsRefuse(candidates)
	}
	return "is down" + reason, slices.ContainsFunc(candidates, wasRefused)
}

// An explanation is the daemon's view of the nodes for a group that is down.
type explanation struct {
	candidates []fsm.Candidate
	fetched    time.Time
}

// candidates returns the daemon's view of the nodes for a group, or nil if it is not known yet. The
// daemon evaluates all groups for each request, so a pass makes only one, and the result is reused
// until every other group that is down has had its turn.
func (p *statusPass) candidates(ctx context.Context, group string) []fsm.Candidate {
	e, found := p.nextExplanations[group]
	if !found {
		e = p.writer.explanations[group]
	}
	maxAge := time.Duration(len(p.writer.explanations)-1) * 2 * pollInterval
	if !p.explained && time.Since(e.fetched) >= maxAge {
		p.explained = true
		reply, err := p.daemon.Explain(ctx, group)
		p.logLimited("find out why a VIP is down", err)
		e = explanation{reply.Candidates, time.Now()}
	}
	p.nextExplanations[group] = e
	return e.candidates
}
