package diagnose

import (
	"slices"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

// A finding is made with the severity that its own condition has. The rules in this file then adjust it in
// the light of the other findings and of the forecast.

// A severityRule returns the severity that a finding should have. It changes nothing.
type severityRule func(*Finding) finding.Severity

// adjustSeverities applies the rules in order. No other function changes a severity.
func adjustSeverities(all []Finding, rules ...severityRule) {
	for _, rule := range rules {
		for i := range all {
			all[i].Severity = rule(&all[i])
		}
	}
}

// raiseCauses makes a cause as severe as its worst effect, because only then can it be shown in
// place of that effect. It applies to warnings about a host's fault or about packet loss.
//
// A host's fault rises at most to Broken, so that an outage keeps its own finding, which names the
// VIPs. Packet loss can rise to Outage, because the findings about the resulting timeouts would
// wrongly point to a firewall.
func raiseCauses(links []link) severityRule {
	effects := map[*Finding][]*Finding{}
	for _, l := range links {
		effects[l.cause] = append(effects[l.cause], l.effect)
	}
	var rule severityRule
	rule = func(f *Finding) finding.Severity {
		isLoss := slices.Contains(lossCodes, f.Code)
		if f.Severity != finding.Warning || !isLoss && !f.isHostFault() {
			return f.Severity
		}
		raised := f.Severity
		for _, effect := range effects[f] {
			if s := rule(effect); s == finding.Broken || s == finding.Outage && isLoss {
				raised = max(raised, s)
			}
		}
		return raised
	}
	return rule
}

// raiseSingleHost makes the lack of a second host Broken. That is only a note in the status, because clients
// are served, but doctor asks whether a failover would work.
func raiseSingleHost(st nodestatus.Status) severityRule {
	voters, _ := st.VoterCounts()
	isSingle := voters == 1 || isSingleHost(st)
	return func(f *Finding) finding.Severity {
		if f.ID == finding.Voters && f.Severity > finding.OK && isSingle {
			return finding.Broken
		}
		return f.Severity
	}
}

// lowerInMigration makes the lack of voters or of a standby a note if a VRRP router outside the cluster would
// take over.
func (e *evaluator) lowerInMigration(f *Finding) finding.Severity {
	if isLack := f.ID == finding.Voters || f.ID == finding.Standby; isLack && len(e.migrationPeers(f)) > 0 {
		return min(f.Severity, finding.Note)
	}
	return f.Severity
}

// lowerHarmless lowers a Broken finding to Warning if the forecast shows that a failover works despite the
// finding. A finding that could allow two owners is never lowered.
func (o outlook) lowerHarmless(f *Finding) finding.Severity {
	if f.Severity == finding.Broken && !slices.Contains(twoOwnerIDs, f.ID) && o.worksDespite(f) {
		return finding.Warning
	}
	return f.Severity
}

// The remaining functions return the severity with which several kinds of finding are made.

// quorumFaultSeverity returns the severity of a fault that can cost the reporting node its quorum.
func quorumFaultSeverity(s nodestatus.Status) finding.Severity {
	if !s.Quorum {
		return finding.Outage
	}
	return finding.Warning
}

// voterLossSeverity returns the severity of a fault that costs the cluster a vote or a path between voters.
func voterLossSeverity(s nodestatus.Status) finding.Severity {
	if FaultTolerance(s.AllVoters()) < 1 {
		return finding.Broken
	}
	return finding.Warning
}

// memberLossSeverity returns the severity of a fault that puts the member m out of action.
func memberLossSeverity(s nodestatus.Status, m nodestatus.MemberStatus) finding.Severity {
	switch {
	case len(downGroupsOf(s, m)) > 0:
		return finding.Outage
	case m.Voter:
		return voterLossSeverity(s)
	}
	return finding.Warning
}
