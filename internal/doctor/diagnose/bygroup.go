package diagnose

// This file reports faults per group, for programs that act on single groups. Such programs cannot use the
// function Findings: it merges similar findings of many groups, and its findings about host settings name no
// groups.

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// Outages returns the ID of a finding of severity Outage for each group that has one, by group name.
// If an owner reports an outage without listing all affected groups, it counts for all that it serves.
func Outages(s nodestatus.Status) map[string]finding.ID {
	out := map[string]finding.ID{}
	for _, v := range s.VIPs {
		if f, found := slicesx.Find(groupFindings(s, v), isOutage); found {
			out[v.Name] = f.ID
		}
	}
	for _, m := range s.Members {
		// A report adds nothing if this node observes the same condition for itself.
		reports := slicesx.Filter(reportedOutages(s, m), func(r nodestatus.ReportedFinding) bool {
			return out[r.Group] != r.ID
		})
		for _, r := range reports {
			for i := range s.VIPs {
				if v := &s.VIPs[i]; v.Owner == m.Name && mayAffect(r, v) {
					out[v.Name] = cmp.Or(out[v.Name], r.ID)
				}
			}
		}
	}
	return out
}

func isOutage(f Finding) bool { return f.Severity == finding.Outage }

// reportedOutages returns the current outages that only the member m can observe.
func reportedOutages(s nodestatus.Status, m nodestatus.MemberStatus) []nodestatus.ReportedFinding {
	reports := m.Findings
	if m.Name == s.Node {
		reports = slicesx.Map(s.Settings, func(setting nodestatus.SettingStatus) nodestatus.ReportedFinding {
			grade := settingFinding(s, setting).Severity.String()
			return nodestatus.ReportedFinding{ID: setting.ID, Grade: grade, Addresses: setting.Addresses}
		})
	}
	return slicesx.Filter(reports, func(r nodestatus.ReportedFinding) bool {
		return m.Alive && r.Grade == finding.Outage.String() && isCurrent(s, m.Name, r)
	})
}

// mayAffect reports whether a finding that the owner of v has reported can be about v.
func mayAffect(r nodestatus.ReportedFinding, v *nodestatus.VIPStatus) bool {
	if r.Group != "" {
		return r.Group == v.Name || r.GroupCount > 1 && r.Open && v.IsServed()
	}
	isBlocked := func(a netip.Addr) bool { return slices.Contains(r.Addresses, a.String()) }
	return v.IsServed() && (r.MoreAddresses || slices.ContainsFunc(v.Addrs(), isBlocked))
}

// FaultyNodes returns, by group name, the nodes that report a fault of their host or network that
// disqualifies them for the group. Health checks do not count. The daemon omits peers that own the
// group or have priority 0, and all peers for a few seconds after a configuration change.
func FaultyNodes(s nodestatus.Status) map[string][]string {
	isHostFault := func(name string) bool {
		reason := eligibility.Named(name)
		return reason.IsFault() && !reason.FailsCheck
	}
	out := map[string][]string{}
	for i := range s.VIPs {
		v := &s.VIPs[i]
		out[v.Name] = slices.Clone(v.ManuallyAddedOn)
		if isHostFault(string(reportedReason(v))) {
			out[v.Name] = append(out[v.Name], s.Node)
		}
	}
	for _, m := range s.Members {
		for reason, groups := range m.Ineligible {
			if !isHostFault(reason) {
				continue
			}
			for _, name := range groups {
				out[name] = append(out[name], m.Name)
			}
		}
	}
	return out
}
