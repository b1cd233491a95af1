package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/paths/pathstate"
)

// descriptions lists the metric families whose values are computed on each scrape.
var descriptions []*prometheus.Desc

func newFamily(name, help string, labels ...string) *prometheus.Desc {
	d := prometheus.NewDesc("quorate_"+name, help, labels, nil)
	descriptions = append(descriptions, d)
	return d
}

var (
	buildInfo = newFamily("build_info", "Version of the daemon; the value is always 1.", "version")
	up        = newFamily("up", "Whether the daemon's event loop responds within one second.")

	quorum           = newFamily("quorum", "Whether this node can reach a majority of the voters.")
	failureTolerance = newFamily("voters_may_fail", "Number of voter failures that the cluster tolerates; -1 if it "+
		"cannot assign owners now.")
	ready       = newFamily("ready", "Whether this node's vote counts; rolling restarts wait for it.")
	leaseLength = newFamily("lease_seconds", "Configured lease duration.")
	revision    = newFamily("document_revision", "Revision of the cluster configuration that this node has applied.")
	problems    = newFamily("problems", "Number of node-level problems in the status.")
	findings    = newFamily("findings", "Number of findings in the status, by id and grade.", "id", "grade")
	memberAlive = newFamily("member_alive", "Whether the member is reachable from this node.", "member")
	memberLoss  = newFamily("member_packet_loss_ratio",
		"Recent fraction of the packets to (out) or from (in) the other node that were lost.", "member", "direction")
	memberPathUp = newFamily("member_path_up",
		"Whether the path to the node on the first or second network works and has not failed recently.",
		"member", "network")
	memberRTT    = newFamily("member_round_trip_seconds", "Round-trip time to the other node.", "member")
	longestPause = newFamily("longest_pause_seconds",
		"Longest time for which the daemon did not run in the last ten minutes.")
	refused     = newFamily("connections_refused_total", "Rejected connections between nodes, by reason.", "reason")
	certificate = newFamily("certificate_end_timestamp_seconds", "Expiry time of this node's tls.cert, in "+
		"seconds since the Unix epoch.")
	foreign = newFamily("foreign_datagrams_total", "Received datagrams that do not belong to this cluster, by reason.",
		"reason")

	raftLeader      = newFamily("raft_leader", "Whether this node is the Raft leader.")
	raftTerm        = newFamily("raft_term", "Current Raft term.")
	raftLast        = newFamily("raft_last_index", "Index of the last Raft log entry.")
	raftCommitted   = newFamily("raft_commit_index", "Index of the last Raft log entry known to be committed.")
	raftApplied     = newFamily("raft_applied_index", "Index of the last applied Raft log entry.")
	raftLastContact = newFamily("raft_last_contact_seconds",
		"Time since the last contact with the leader; 0 on the leader.")
	raftWrites  = newFamily("raft_write_seconds", "Latency of writing Raft entries and votes to disk.")
	raftCommits = newFamily("raft_commit_seconds", "Latency of committing proposals while this node is the leader.")
)

// A writer emits the metrics of one scrape.
type writer chan<- prometheus.Metric

func (w writer) gauge(d *prometheus.Desc, v float64, labels ...string) {
	w <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
}

func (w writer) counter(d *prometheus.Desc, n uint64, labels ...string) {
	w <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), labels...)
}

func (w writer) latency(d *prometheus.Desc, l raftnode.Latency) {
	classes := make(map[float64]uint64, len(l.Classes))
	for i, n := range l.Classes {
		classes[raftnode.LatencyBounds[i].Seconds()] = n
	}
	w <- prometheus.MustNewConstHistogram(d, l.Count, l.Sum.Seconds(), classes)
}

func (m *Metrics) collectNode(out writer, st nodestatus.Status) {
	out.gauge(ready, boolToFloat(diagnose.NotReadyReason(st) == ""))
	kinds := map[[2]string]float64{}
	for _, f := range diagnose.Findings(st) {
		kinds[[2]string{string(f.ID), f.Severity.Verdict().String()}]++
	}
	for kind, n := range kinds {
		out.gauge(findings, n, kind[:]...)
	}
	out.gauge(problems, float64(len(st.Problems)))
	if st.Election == nodestatus.ElectionVRRP { // the remaining metrics apply only to a cluster
		return
	}
	out.gauge(quorum, boolToFloat(st.Quorum))
	out.gauge(failureTolerance, float64(diagnose.FaultTolerance(st.AllVoters())))
	if !st.CertificateExpiry.IsZero() {
		out.gauge(certificate, float64(st.CertificateExpiry.Unix()))
	}
	out.gauge(leaseLength, st.LeaseMS/1000)
	out.gauge(revision, float64(st.Revision))
	for _, n := range st.Members {
		out.gauge(memberAlive, boolToFloat(n.Alive), n.Name)
		if n.Link != nil {
			out.gauge(memberLoss, n.Link.LossIn, n.Name, "in")
			out.gauge(memberLoss, n.Link.LossOut, n.Name, "out")
			out.gauge(memberRTT, n.Link.RTTMS/1000, n.Name)
		}
		for _, p := range n.Paths {
			if p.State != pathstate.Unknown {
				out.gauge(memberPathUp, boolToFloat(p.State == pathstate.Up), n.Name, p.Network)
			}
		}
	}
	out.gauge(longestPause, st.LongestPauseMS/1000)
	for reason, n := range st.Refused {
		out.counter(refused, n, reason)
	}
	for reason, n := range st.Foreign {
		out.counter(foreign, n, reason)
	}
}

func collectRaft(out writer, s raftnode.Stats) {
	out.gauge(raftLeader, boolToFloat(s.State == "leader"))
	out.gauge(raftTerm, float64(s.Term))
	out.gauge(raftLast, float64(s.LastIndex))
	out.gauge(raftCommitted, float64(s.CommitIndex))
	out.gauge(raftApplied, float64(s.Applied))
	out.gauge(raftLastContact, s.LastContact.Seconds())
	out.latency(raftWrites, s.Writes)
	out.latency(raftCommits, s.Commits)
}
