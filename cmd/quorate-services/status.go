package main

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/quorate/quorate/cmd/quorate-services/internal/object"
	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// conditionType is the condition of a Service that reports whether its VIPs are up.
const conditionType = "quorate/Address"

// A statusUpdate is a pending change to the status of one Service.
type statusUpdate struct {
	current, desired *corev1.Service
	event            event // recorded once the change is written; empty for none
}

// A statusPass computes the statuses of the Services in one reconcile pass.
type statusPass struct {
	*controller
	plan *plan
	groupStates
	nextDownSince    map[netip.Addr]time.Time
	nextExplanations map[string]explanation
	explained        bool // the daemon was asked to explain a group in this pass
	pending          bool // a VIP is expected to come up soon

	updates []statusUpdate
	up      map[types.NamespacedName]bool // whether clients can reach each managed Service
}

// groupStates holds what the daemon reports about the groups.
type groupStates struct {
	groupsByAddr map[netip.Addr]nodestatus.VIPStatus
	outages      map[string]finding.ID // by group name
}

func newGroupStates(st nodestatus.Status) groupStates {
	return groupStates{indexGroups(st), diagnose.Outages(st)}
}

// isReachable reports whether a node holds the VIP a, and the daemon reports no outage for its group.
func (s groupStates) isReachable(a netip.Addr) bool {
	v := s.groupsByAddr[a]
	return v.Open && s.outages[v.Name] == ""
}

func indexGroups(st nodestatus.Status) map[netip.Addr]nodestatus.VIPStatus {
	out := map[netip.Addr]nodestatus.VIPStatus{}
	for _, v := range st.VIPs {
		for _, a := range v.Addrs() {
			out[a] = v
		}
	}
	return out
}

// computeStatuses returns a pass with an update for each Service whose status is out of date.
func (c *controller) computeStatuses(
	ctx context.Context, pl *plan, all []*corev1.Service, st nodestatus.Status,
) *statusPass {
	p := &statusPass{
		controller:       c,
		plan:             pl,
		groupStates:      newGroupStates(st),
		nextDownSince:    map[netip.Addr]time.Time{},
		nextExplanations: map[string]explanation{},
		up:               map[types.NamespacedName]bool{},
	}
	for _, cl := range pl.claims {
		p.addClaim(ctx, cl)
	}
	// Clear the condition of Services that are no longer managed, for example after a type change.
	for _, s := range all {
		if c.managesService(s) || meta.FindStatusCondition(s.Status.Conditions, conditionType) == nil {
			continue
		}
		next := s.DeepCopy()
		meta.RemoveStatusCondition(&next.Status.Conditions, conditionType)
		p.updates = append(p.updates, statusUpdate{current: s, desired: next})
	}
	c.writer.downSince = p.nextDownSince
	c.writer.explanations = p.nextExplanations
	return p
}

// addClaim computes the status of one Service. A VIP is published only once a node serves it.
func (p *statusPass) addClaim(ctx context.Context, cl *claim) {
	publish := true
	allUp := len(cl.addrs) > 0
	var owners []string
	for _, a := range cl.addrs {
		v := p.groupsByAddr[a]
		if v.Open {
			cl.owner = v.Owner
			owners = append(owners, fmt.Sprintf("%s answers requests for VIP %s", v.Owner, a))
		}
		if p.isUp(cl, a) {
			continue
		}
		p.reportDown(ctx, cl, a)
		overdue := p.isOverdue(a)
		if !overdue || !isOptionalFamily(cl.svc, a.Is4()) {
			allUp = false
		}
		// Publish both IP families at once, unless one of them takes too long.
		if !overdue && !v.Open && !slices.Contains(service.PublishedAddrs(cl.svc), a) {
			publish = false
		}
	}
	next := cl.svc.DeepCopy()
	if publish {
		isOpen := func(a netip.Addr) bool { return p.groupsByAddr[a].Open }
		next.Status.LoadBalancer.Ingress = toIngress(cl.addrsToPublish(isOpen))
	}
	published := service.PublishedAddrs(next)
	p.up[namespacedName(cl.svc)] = len(published) > 0 && cl.reason != reasonHostPortConflict &&
		!slices.ContainsFunc(published, func(a netip.Addr) bool { return !p.isUp(cl, a) })

	var e event
	switch {
	case cl.reason != "":
		e = setCondition(next, metav1.ConditionFalse, cl.reason, cl.message)
	case allUp && cl.warning != "":
		e = setCondition(next, metav1.ConditionTrue, "Answered", strings.Join(owners, ", ")+". Warning: "+cl.warning)
		if e.reason != "" {
			e = event{corev1.EventTypeWarning, cl.warningReason, cl.warning}
		}
	case allUp:
		e = setCondition(next, metav1.ConditionTrue, "Answered", strings.Join(owners, ", "))
	}
	if !equality.Semantic.DeepEqual(cl.svc.Status, next.Status) {
		p.updates = append(p.updates, statusUpdate{cl.svc, next, e})
	}
}

// setCondition sets the condition of s, and returns the event to record if that changed it.
func setCondition(s *corev1.Service, status metav1.ConditionStatus, reason, message string) event {
	changed := meta.SetStatusCondition(&s.Status.Conditions, metav1.Condition{
		Type:    conditionType,
		Status:  status,
		Reason:  reason,
		Message: message,
	})
	switch {
	case !changed:
		return event{}
	case status == metav1.ConditionTrue:
		return event{corev1.EventTypeNormal, reason, message}
	}
	return event{corev1.EventTypeWarning, reason, message}
}

// isUp reports whether clients reach the VIP a, on a node that can forward the Service's traffic.
func (p *statusPass) isUp(cl *claim, a netip.Addr) bool {
	reason, _ := p.plan.forwardingProblem(cl.svc, p.groupsByAddr[a].Owner)
	return p.isReachable(a) && reason == ""
}

// forwardingProblem returns why the node cannot forward a Service's traffic, as the reason of a
// condition and as text. Both are empty if it can.
func (pl *plan) forwardingProblem(s *corev1.Service, node string) (reason, text string) {
	if text := pl.cannotForward[node]; text != "" {
		return "NodeCannotForward", text + ", and no other node is eligible"
	}
	if endpoints, local := pl.endpoints[service.Key(s)]; local && !endpoints.serving[node] {
		return "NoLocalEndpoint", "has no ready endpoint of this Service. " +
			"With externalTrafficPolicy Local, a pod must be ready on a node that may hold the VIP"
	}
	return "", ""
}

// isOverdue reports whether the VIP a has been down for longer than a start or a move takes.
func (c *controller) isOverdue(a netip.Addr) bool {
	since, down := c.writer.downSince[a]
	return down && time.Since(since) >= waitTimeout
}

// reportDown records why the VIP a is down, unless it may just be coming up or moving.
func (p *statusPass) reportDown(ctx context.Context, cl *claim, a netip.Addr) {
	p.nextDownSince[a] = cmp.Or(p.writer.downSince[a], time.Now())
	overdue := p.isOverdue(a)
	p.pending = p.pending || !overdue
	v := p.groupsByAddr[a]
	if v.Open {
		if overdue && cl.reason == "" {
			p.reportOwner(cl, a)
		}
		return
	}
	if v.Conflict != nil && v.Conflict.Address != a.String() {
		v.Conflict = nil // the conflict concerns a previous VIP of this group
	}
	tried := v.Conflict != nil || v.Reason == fsm.ReasonUnfit.String()
	if v.Name == "" || !tried && !overdue {
		return
	}
	reason, refused := p.explainDown(ctx, a, v)
	if refused && !slices.Contains(service.PublishedAddrs(cl.svc), a) {
		p.refusals[a] = refusal{reason, time.Now().Add(retryInterval)}
		if v.Conflict == nil && allKernelsRefuse(p.candidates(ctx, v.Name)) {
			// The next address of the pool would fare no better, as on nodes with IPv6 disabled.
			family := familyKey{cl.svc.UID, a.Is4()}
			p.refusals[family] = refusal{fmt.Sprintf("VIP %s %s", a, reason), p.refusals[a].until}
		}
		p.recordEvent(ctx, object.Ref("v1", "Service", cl.svc),
			event{corev1.EventTypeWarning, "AddressRefused", fmt.Sprintf("VIP %s %s", a, reason)})
	} else if overdue && cl.reason == "" {
		if refused {
			reason += otherAddressHint(cl.svc)
		}
		cl.setFamilyProblem(a.Is4(), "Unanswered", "VIP %s %s", a, reason)
	}
}

// reportOwner records why the VIP a is down although its owner holds it.
func (p *statusPass) reportOwner(cl *claim, a netip.Addr) {
	v := p.groupsByAddr[a]
	reason, text := p.plan.forwardingProblem(cl.svc, v.Owner)
	if reason == "" {
		reason = "Unanswered"
		text = p.plan.explainOutage(a, p.outages[v.Name])
	}
	others := slicesx.Filter(p.plan.members, func(m string) bool { return m != v.Owner })
	text += p.plan.explainByNode(others, func(m string) string { return p.plan.explainExclusion(a, m) })
	cl.setProblem(reason, "VIP %s is on node %s, which %s", a, p.plan.nodeName(v.Owner), text)
}

// reportOutage sets the condition to False for each managed Service that has no VIP, or whose VIPs
// are not all up in st. It changes no address, so it needs no plan.
func (c *controller) reportOutage(ctx context.Context, st nodestatus.Status, reason, message string) error {
	groups := newGroupStates(st)
	up := map[types.NamespacedName]bool{}
	var updates []statusUpdate
	for _, s := range slicesx.Filter(listCached[corev1.Service](c.allServices), c.managesService) {
		published := service.PublishedAddrs(s)
		up[namespacedName(s)] = len(published) > 0 &&
			!slices.ContainsFunc(published, func(a netip.Addr) bool { return !groups.isReachable(a) })
		if up[namespacedName(s)] {
			continue
		}
		next := s.DeepCopy()
		if e := setCondition(next, metav1.ConditionFalse, reason, message); e.reason != "" {
			updates = append(updates, statusUpdate{s, next, e})
		}
	}
	c.snapshot.Store(&snapshot{up: up})
	_, err := c.patchStatuses(ctx, updates)
	return err
}

func namespacedName(s *corev1.Service) types.NamespacedName {
	return types.NamespacedName{Namespace: s.Namespace, Name: s.Name}
}

func toIngress(addrs []netip.Addr) (out []corev1.LoadBalancerIngress) {
	for _, a := range addrs {
		out = append(out, corev1.LoadBalancerIngress{IP: a.String(), IPMode: new(corev1.LoadBalancerIPModeVIP)})
	}
	return out
}
