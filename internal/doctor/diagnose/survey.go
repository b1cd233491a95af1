package diagnose

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A judge collects the findings of a survey.
type judge struct {
	in       doctor.Survey
	facts    []*doctor.Facts
	byID     map[string]*doctor.Facts // the same facts by the node's instance
	findings []Finding
	looked   map[string]int // how often each check was made, by its id
	settings []core.SettingStatus
}

// Examine makes a report of what the nodes answered: would a failover work? It has all that the status says, and what was measured.
func Examine(in doctor.Survey) doctor.Report {
	j := &judge{in: in, byID: map[string]*doctor.Facts{}, looked: map[string]int{}}
	for _, a := range in.Answers {
		if f := a.Facts; f != nil {
			j.byID[f.Instance] = f
			j.facts = append(j.facts, f)
		}
	}
	switch {
	case in.Daemon:
	case len(in.Keepalived) > 0:
		j.find(Note, "keepalived", place{node: in.Node}, "keepalived runs here for %s, and quorate does not yet", humanize.List(in.Keepalived))
	default:
		j.find(Broken, "daemon", place{node: in.Node}, "%s", in.NoDaemon)
	}
	for _, f := range j.facts {
		hostJudge{judge: j, Facts: f}.host()
	}
	j.pairs()
	j.lan()
	if in.Status != nil {
		j.silent(*in.Status)
		j.status(*in.Status)
	}
	j.leases()
	j.summaries()
	r := doctor.Report{Cluster: in.Cluster, Node: in.Node, Daemon: in.Daemon, TookMS: in.TookMS, Findings: slicesx.Map(j.findings, reported)}
	r.Findings = append(r.Findings, aliases(j.findings)...)
	r.Nodes = slicesx.Map(in.Answers, func(a doctor.Answer) doctor.Asked {
		return doctor.Asked{Name: a.Name, Answered: a.Facts != nil, Problem: a.Problem}
	})
	r.Count()
	return r
}

// reported returns a finding as the doctor shows it. If something is wrong, the catalogue says why it matters, and also what to do if the
// finding itself does not.
func reported(f Finding) doctor.Finding {
	out := doctor.Finding{ID: f.ID, Severity: grades[f.Grade].next, Node: f.at.node, To: f.at.to, Device: f.at.device, What: f.What, Mend: f.Do}
	if f.Grade > Fine {
		of := catalogue[f.ID]
		out.Why, out.Mend = of.why, cmp.Or(f.Do, of.mend)
	}
	return out
}

// aliases returns a copy of each renamed finding under its former id.
func aliases(all []Finding) []doctor.Finding {
	var out []doctor.Finding
	for _, f := range all {
		if f.formerID != "" {
			alias := reported(f)
			alias.ID, alias.AliasOf = f.formerID, f.ID
			out = append(out, alias)
		}
	}
	return out
}

// inheritFormerID passes the former id of a status finding on to the measured findings that
// replace it in the report.
func (j *judge) inheritFormerID(replaced Finding) {
	if replaced.formerID == "" {
		return
	}
	for i := range j.findings {
		if j.findings[i].ID == replaced.ID {
			j.findings[i].formerID = replaced.formerID
		}
	}
}

// explainsNoCluster reports whether findings with this id can take the place of the finding
// "quorum" on a node that has no cluster yet.
func explainsNoCluster(id string) bool {
	_, refused := strangers[core.LinkState(id)]
	return refused || id == "address-gone" || id == "joining" || id == "starting"
}

// find adds a finding.
func (j *judge) find(g Grade, id string, at place, format string, args ...any) {
	f := found(id, g, fmt.Sprintf(format, args...), "")
	f.at = at
	j.findings = append(j.findings, f)
}

// between adds a finding about the way from one node to another, and overall one about the cluster.
func (j *judge) between(from, to *doctor.Facts, g Grade, id, format string, args ...any) {
	j.find(g, id, place{node: from.Name, to: to.Name}, format, args...)
}

func (j *judge) overall(g Grade, id, format string, args ...any) {
	j.find(g, id, place{}, format, args...)
}

// look counts that a check was made once more.
func (j *judge) look(id string) { j.looked[id]++ }

// has reports whether there is a finding of this kind.
func (j *judge) has(id string) bool {
	return slices.ContainsFunc(j.findings, func(f Finding) bool { return f.ID == id })
}

// summaries adds a finding for each check that was made and found nothing wrong.
func (j *judge) summaries() {
	for id, n := range j.looked {
		if !j.has(id) {
			j.overall(Fine, id, "%s (%d looked at)", catalogue[id].well, n)
		}
	}
}

// status adds what the status of the node that asked says, except for what was measured too. That says more, and what it does not find is over.
func (j *judge) status(st core.Status) {
	var said []Finding
	all, heard := st.Voters()
	unformed := all == 0 && st.Election != core.ElectionVRRP
	for _, f := range judged(st) {
		if unformed && explainsNoCluster(f.ID) {
			f.formerID = "quorum"
		}
		switch {
		case f.ID == "problem": // those of other nodes are in their facts
			f.at.node = st.Node
		case f.ID == "voters" && all == 1: // clients are served, but there is no failover
			f.Grade = Broken
		case f.ID == "witness": // that it answers does not say that it votes
		case j.looked[f.ID] > 0 || j.has(f.ID):
			j.inheritFormerID(f)
			continue
		}
		said = append(said, j.besideRouters(st, f))
	}
	j.findings = append(j.findings, said...)
	switch {
	case all == 0 || j.has("quorum"):
	case st.Quorum && st.Leader != "":
		j.overall(Fine, "quorum", "%d of %s are heard, the leader is %s", heard, humanize.Count(all, "voter"), st.Leader)
	default: // the status has named the cause instead
		j.overall(Broken, "quorum", "%d of %s are heard, and there is no majority with a leader", heard, humanize.Count(all, "voter"))
	}
	if n := MayFail(st.Members); n > 0 && !j.has("voters") {
		j.overall(Fine, "voters", "there are %d voters: %d may be lost", all, n)
	}
	for id, text := range map[string]string{"group": "held by their owners: %s", "standby": "another node may take %s"} {
		var well []string
		for _, v := range st.VIPs {
			concernsGroup := func(f Finding) bool { return (f.ID == id || f.formerID == id) && slices.Contains(f.groups, v.Name) }
			if !slices.ContainsFunc(said, concernsGroup) && v.Served() {
				well = append(well, v.Name)
			}
		}
		if len(well) > 0 {
			j.overall(Fine, id, text, humanize.List(well))
		}
	}
}

// besideRouters returns a finding as it is while people move over from keepalived: a VRRP router outside the cluster has the group, or takes
// it if the owner fails.
func (j *judge) besideRouters(st core.Status, f Finding) Finding {
	groups := f.groups
	if f.ID == "voters" {
		for _, v := range st.VIPs {
			groups = append(groups, v.Name)
		}
	}
	var r *doctor.Rival
	speaks := true
	for _, g := range groups {
		if r = j.outside(g); r == nil {
			break
		}
		speaks = speaks && r.Speaking
	}
	switch {
	case r == nil:
	case f.ID == "voters":
		f.Grade, f.What = Note, f.What+"; VRRP routers outside have the groups then"
	case f.ID == "standby":
		f.Grade, f.What = Note, fmt.Sprintf("no other node may take %s; %s does, if its VRRP router runs on", humanize.List(groups), r.From)
	case speaks && (f.ID == "group" || f.ID == "outranked"):
		return found("keepalived", Note, fmt.Sprintf("%s, a VRRP router outside the cluster, has %s", r.From, humanize.List(groups)), "")
	}
	return f
}

// silent reports the nodes that did not answer the doctor.
func (j *judge) silent(st core.Status) {
	for _, a := range j.in.Answers {
		if a.Facts != nil {
			continue
		}
		grade := Warning
		m, _ := slicesx.Find(st.Members, func(m core.MemberStatus) bool { return m.Instance == a.Instance })
		if m.Voter && (m.Alive || MayFail(st.Members) < 1) {
			grade = Broken
		}
		j.find(grade, "node-silent", place{node: a.Name}, "%s does not answer %s: %s", a.Name, j.in.Node, a.Problem)
	}
}

// leases compares the nodes' leases, which should be the same.
func (j *judge) leases() {
	for _, f := range j.facts {
		if first := j.facts[0]; f.LeaseMS != first.LeaseMS {
			j.find(Note, "lease-differs", place{node: f.Name}, "%s has a lease of %s, and %s one of %s", f.Name, humanize.Tenths(f.LeaseMS), first.Name, humanize.Tenths(first.LeaseMS))
		}
	}
}
