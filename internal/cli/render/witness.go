package render

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/initsys"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/witness/server"
)

// WitnessFindings returns the findings about the shared witness on this host, the most urgent first.
func WitnessFindings(w *server.Status) (out []diagnose.Finding) {
	add := func(severity finding.Severity, predicate, advice string) {
		out = append(out, diagnose.Finding{
			ID:       finding.Witness,
			Code:     nodestatus.Code(finding.Witness),
			Severity: severity,
			Message:  "the shared witness on this host " + predicate,
			Advice:   advice,
		})
	}
	service := initsys.Witness
	switch w.State {
	case server.StateRunning:
	case server.StateStopped:
		add(finding.Outage, "is not running, so its clusters lack its vote",
			initsys.StartWitness()+"; to find out why it stopped, see "+service.Log())
	case server.StateUnresponsive:
		add(finding.Outage, "does not respond", "see "+service.Log()+"; if it stays unresponsive, "+service.Restart())
	case server.StateUnknown:
		add(finding.Warning, "cannot be queried: no permission to use "+w.Dir,
			"run the command as root, or as the witness's user")
	}
	if w.DiskProblem != "" {
		add(finding.Warning, "may be unable to vote: "+w.DiskProblem, "free space in "+w.Dir+", or repair its disk")
	}
	var failed, unreachable []string
	for _, c := range w.Clusters {
		switch {
		case c.Problem != "":
			failed = append(failed, c.String())
		case c.Silent:
			unreachable = append(unreachable, c.String())
		}
	}
	if len(failed) > 0 {
		add(finding.Warning, "cannot serve "+humanize.JoinTruncated(failed), "see "+service.Log())
	}
	if len(unreachable) > 0 {
		add(finding.Warning, "is running, but receives nothing from "+humanize.JoinTruncated(unreachable),
			"check that quorate is running there and can reach "+cmp.Or(w.Address, "this host")+
				" over TCP and UDP; if a cluster no longer exists, run `quorate witness forget CLUSTER`")
	}
	if unit := w.DisabledUnit; unit != "" {
		out = append(out, diagnose.Finding{
			ID:       finding.Boot,
			Code:     nodestatus.Code(finding.Boot),
			Severity: finding.Warning,
			Message:  "the shared witness on this host will not start after a reboot, because " + unit + " is not enabled",
			Advice:   "stop the witness if it was started by hand, and " + initsys.EnableUnit(unit),
		})
	}
	return out
}

func describeHealthyWitness(w *server.Status) string {
	return "the shared witness on this host is running and serves " + humanize.Count(len(w.Clusters), "cluster")
}

// WriteWitnessStatus renders the status of a host that runs a shared witness and no node.
func WriteWitnessStatus(p *termui.Page, w *server.Status) {
	findings := WitnessFindings(w)
	if len(findings) == 0 {
		writeFinding(p, finding.OK, "OK: "+describeHealthyWitness(w), "")
	}
	for _, f := range findings {
		writeFinding(p, f.Severity, strings.ToUpper(f.Severity.String())+": "+diagnose.WithID(f.Message, f.ID), f.Advice)
	}
	p.Line("witness%s, data in %s; to see a cluster's VIPs, run `quorate status` on one of its hosts",
		humanize.Prefixed(" at ", w.Address), w.Dir)
	if w.State != server.StateRunning {
		return
	}
	p.WriteString("\n")
	if len(w.Clusters) == 0 {
		p.Line("no cluster has registered yet; `quorate witness --token` prints the token for that")
		return
	}
	const maxListed = 10 // keeps the verdict on the screen
	WriteWitnessClusters(p, w.Clusters[:min(len(w.Clusters), maxListed)])
	if more := len(w.Clusters) - maxListed; more > 0 {
		p.Line("and %d more; see `quorate witness list`", more)
	}
}

// WriteWitnessNote adds the state of a shared witness to the status of the node on the same host.
func WriteWitnessNote(p *termui.Page, w *server.Status) {
	note := describeHealthyWitness(w)
	if findings := WitnessFindings(w); len(findings) > 0 {
		note = fmt.Sprintf("%s; %s", findings[0].Message, findings[0].Advice)
	}
	p.WriteString("\n")
	p.HangingLine("      ", "note: %s", note)
}

// WriteWitnessClusters renders the table of a shared witness's clusters.
func WriteWitnessClusters(p *termui.Page, all []server.Cluster) {
	rows := termui.NewTable("NAME", "ID", "HOSTS", "LAST SEEN")
	for _, c := range all {
		lastSeen := termui.Cell{Text: cmp.Or(c.Problem, c.LastHeard())}
		if c.Silent {
			lastSeen.Style = termui.Bad
		}
		rows.Add(c.Name, c.ID.Short(), cmp.Or(c.HostNames(), "-"), lastSeen)
	}
	p.AddTable(rows)
}
