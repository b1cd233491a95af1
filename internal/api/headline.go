package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// headline says whether the VIPs are up and whether a failover would work. It only words the states
// and forecasts in s. It returns "" if the node's cluster does not decide who holds the VIPs.
func headline(s *nodestatus.Status, verdict finding.Severity) string {
	hasLeft := s.State == nodestatus.NodeRemoved || s.State == nodestatus.NodeSuperseded
	isDiscovering := s.Starting && verdict != finding.OK
	switch {
	case s.Shadow || s.Election == nodestatus.ElectionVRRP:
		return ""
	case verdict == finding.Unsafe:
		return "two hosts may hold the same VIP"
	case s.ClusterID == "" || hasLeft || isDiscovering:
		return s.Node + " cannot tell whether the VIPs are up"
	case len(s.VIPs) == 0:
		return "no VIPs are configured"
	}
	return humanize.JoinNonEmpty("; ", describeVIPs(s, verdict), describeFailover(s))
}

// describeVIPs describes the groups that are in the worst state.
func describeVIPs(s *nodestatus.Status, verdict finding.Severity) string {
	var down, unknown, yielded, comingUp, flapping, unhealthy []string
	for i := range s.VIPs {
		switch v := &s.VIPs[i]; {
		case s.IsUnknown(v):
			unknown = append(unknown, v.Name)
		case v.IsServed() && v.Flapping != nil:
			flapping = append(flapping, v.Name)
		case v.IsServed():
			if v.OwnerFailing || v.HookFailure != "" {
				unhealthy = append(unhealthy, v.Name)
			}
		case diagnose.IsOutranked(*v):
			yielded = append(yielded, v.Name)
		case v.Moving || v.New:
			comingUp = append(comingUp, v.Name)
		default:
			down = append(down, v.Name)
		}
	}
	switch {
	case len(down) > 0:
		return "the VIPs" + ofGroups(s, down) + " are down"
	case len(unknown) > 0:
		return s.Node + " cannot tell whether the VIPs" + ofGroups(s, unknown) + " are up"
	case len(comingUp) > 0:
		return "the VIPs" + ofGroups(s, comingUp) + " are coming up"
	case verdict == finding.Outage: // for example, the owner is cut off from its LAN
		return "clients may not reach the VIPs"
	case len(yielded) > 0:
		return "an external VRRP router holds the VIPs" + ofGroups(s, yielded)
	case len(flapping) > 0:
		return "the VIPs" + ofGroups(s, flapping) + " are flapping"
	case slices.ContainsFunc(s.VIPs, func(v nodestatus.VIPStatus) bool { return v.SplitSet != "" }):
		return "all VIPs are up, but groups that belong together are on different nodes"
	case len(unhealthy) > 0:
		return "all VIPs are up, but the service" + ofGroups(s, unhealthy) + " is unhealthy"
	}
	return "all VIPs are up"
}

// describeFailover describes the worst forecast for the failure of an owner. It returns "" if no group
// is served.
func describeFailover(s *nodestatus.Status) string {
	var down, unhealthy, unknown, followsRole, healthy []string
	for i := range s.VIPs {
		v := &s.VIPs[i]
		if !v.IsServed() || v.Forecast == nil {
			continue
		}
		switch o := &v.Forecast.IfFails; {
		case o.Result == nodestatus.ResultHealthy:
			healthy = append(healthy, v.Name)
		case o.Result == nodestatus.ResultUnhealthy:
			unhealthy = append(unhealthy, v.Name)
		case o.Code == nodestatus.CodeOtherRole:
			followsRole = append(followsRole, v.Name)
		case o.Result == nodestatus.ResultDown:
			down = append(down, v.Name)
		default:
			unknown = append(unknown, v.Name)
		}
	}
	switch {
	case len(down) > 0:
		return "the next failover" + ofGroups(s, down) + " would not work"
	case len(unhealthy) > 0:
		return "the next failover" + ofGroups(s, unhealthy) + " would go to an unhealthy node"
	case len(unknown) > 0:
		return "it is unknown whether the next failover" + ofGroups(s, unknown) + " would work"
	case len(followsRole) > 0:
		return "the next failover" + ofGroups(s, followsRole) + " would follow the service's role"
	case len(healthy) > 0:
		return "the next failover" + ofGroups(s, healthy) + " would work"
	}
	return ""
}

// ofGroups returns a phrase such as " of web" that limits a statement to the named groups, or "" if
// they are all the groups.
func ofGroups(s *nodestatus.Status, names []string) string {
	const maxNamed = 2
	switch {
	case len(names) == len(s.VIPs):
		return ""
	case len(names) > maxNamed:
		return fmt.Sprintf(" of %d groups", len(names))
	}
	return " of " + strings.Join(names, " and ")
}
