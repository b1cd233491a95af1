package diagnose

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// A nodeVIP is a VIP, without its prefix length, on a node.
type nodeVIP struct{ node, address string }

// groupsWith returns the groups that the matching findings concern.
func (e *evaluator) groupsWith(match func(Finding) bool) map[string]bool {
	out := map[string]bool{}
	for _, f := range e.findings {
		if match(f) {
			for _, name := range f.Groups {
				out[name] = true
			}
		}
	}
	return out
}

// checkGroupsUp passes the groups that are served, unless something shows that clients get no reply.
func (e *evaluator) checkGroupsUp(st nodestatus.Status) {
	affected := e.groupsWith(func(f Finding) bool {
		return f.ID == "group" || f.formerID == "group" || f.Grade >= Outage
	})
	for _, f := range e.facts {
		for _, r := range f.Routes {
			affected[r.Group] = affected[r.Group] || r.Problem != ""
		}
	}
	var up []string
	for _, v := range st.VIPs {
		blocked := slices.ContainsFunc(v.Addresses, func(prefix string) bool {
			address, _, _ := strings.Cut(prefix, "/")
			return e.blocked[nodeVIP{v.Owner, address}]
		})
		if v.IsServed() && !affected[v.Name] && !blocked && !slices.Contains(v.NoLAN, v.Owner) {
			up = append(up, v.Name)
		}
	}
	if len(up) > 0 {
		e.addClusterFinding(Healthy, "group", "VIPs are up: %s", humanize.JoinTruncated(up))
	}
}

// A candidate is a reachable member that is not drained.
type candidate struct {
	name   string
	groups []doctor.Readiness // in the order of Status.VIPs; nil if unknown
	broken bool               // a finding about the node would break a failover
}

func (e *evaluator) candidates(st nodestatus.Status) (out []candidate) {
	for _, m := range st.Members {
		if m.Role != fsm.Member.String() || m.Drained || !m.Alive {
			continue
		}
		c := candidate{name: m.Name}
		c.broken = m.UnableReason != "" || slices.ContainsFunc(e.findings, func(f Finding) bool {
			return f.Grade >= Broken && (f.Node == m.Name || f.To == m.Name)
		})
		if f := e.byID[m.Instance]; f != nil && f.Standby != nil {
			if f.Standby.Revision == st.Revision && len(f.Standby.Groups) == len(st.VIPs) {
				c.groups = f.Standby.Groups
			}
		}
		out = append(out, c)
	}
	return out
}

// bestStandby returns the readiness of the best candidate, other than the owner, for the group with
// the given index. A candidate whose readiness is in doubt counts as doctor.Impaired.
func bestStandby(all []candidate, group int, owner string) doctor.Readiness {
	best := doctor.Excluded
	for _, c := range all {
		switch {
		case c.name == owner:
		case c.groups == nil:
			best = min(best, doctor.Impaired)
		case c.broken:
			best = min(best, max(c.groups[group], doctor.Impaired))
		default:
			best = min(best, c.groups[group])
		}
	}
	return best
}

// checkStandbys passes the groups for which another node says itself that it is ready, if the cluster
// would keep its quorum without the owner. It reports the groups that are failing on every standby.
// It must run after all other findings about nodes have been added.
func (e *evaluator) checkStandbys(st nodestatus.Status) {
	if st.Election == nodestatus.ElectionVRRP || !st.Quorum {
		return
	}
	reported := e.groupsWith(func(f Finding) bool { return f.ID == "standby" })
	candidates := e.candidates(st)
	groups := map[doctor.Readiness][]string{}
	for i, v := range st.VIPs {
		if v.IsServed() && !reported[v.Name] {
			best := bestStandby(candidates, i, v.Owner)
			groups[best] = append(groups[best], v.Name)
		}
	}
	if failing := groups[doctor.Failing]; len(failing) > 0 {
		f := newFinding("standby", Broken, "no healthy node can take over "+humanize.JoinTruncated(failing)+
			": a health check, a tracked interface or the LAN fails on every standby",
			"run `quorate explain "+failing[0]+"`, and `quorate status` on the standby nodes")
		f.Groups = failing
		e.findings = append(e.findings, e.adjustForMigration(st, f))
	}
	if st.Leader == "" || FaultTolerance(st.Members) < 1 {
		return
	}
	if ready := groups[doctor.Ready]; len(ready) > 0 {
		e.addClusterFinding(Healthy, "standby", "a standby can take over %s", humanize.JoinTruncated(ready))
	}
	if waiting := groups[doctor.OtherRole]; len(waiting) > 0 {
		e.addClusterFinding(Healthy, "standby", "a standby can take over %s once its service has the required role",
			humanize.JoinTruncated(waiting))
	}
}
