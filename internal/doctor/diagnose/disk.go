package diagnose

import (
	"fmt"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// Thresholds for the time of one sync, in milliseconds. Raft's timeouts are at least 500 ms
// (election/raftnode).
const (
	slowDiskMS   = 100
	brokenDiskMS = 500
)

// isSlowDisk reports whether a disk with the given median time of one sync deserves a warning.
func isSlowDisk(medianMS float64) bool { return medianMS >= slowDiskMS }

// slowDiskFindings warns about each of the members whose daemon has measured a slow disk. In the
// report of doctor, the result of checkDisk for the same node replaces the warning.
func slowDiskFindings(members ...nodestatus.MemberStatus) (out findingList) {
	for _, m := range members {
		// Only successful writes are measured, so the time of a failed disk is outdated.
		if m.Alive && m.UnableCode != nodestatus.CodeDiskFailed && isSlowDisk(m.SyncMS) {
			out.addAbout(m.Name, finding.Disk, finding.Warning, catalog[finding.Disk].advice,
				"the disk of %s is slow: fsync takes %s, which delays every failover",
				m.Name, humanize.PreciseDuration(m.SyncMS))
		}
	}
	return out
}

// checkDisk evaluates the writes with which doctor has tested a node's disk.
func (e hostEvaluator) checkDisk() {
	d := e.Host.Disk
	switch {
	case d.Path == "":
	case d.Problem != "":
		// The advice of the catalog is for a slow disk.
		e.addAdvisedFinding(finding.Broken, finding.Disk, nodestatus.Subject{Node: e.Name},
			d.Path+": "+d.Problem, fmt.Sprintf(diskAdvice, e.Name))
	case d.PendingMS >= brokenDiskMS || d.Writes > 0 && d.MedianMS >= brokenDiskMS:
		e.addHostFinding(finding.Broken, finding.Disk, "%s: fsync takes %s or longer",
			d.Path, humanize.FixedMillis(max(d.MedianMS, d.PendingMS)))
	case isSlowDisk(d.MedianMS):
		e.addHostFinding(finding.Warning, finding.Disk, "%s: fsync takes %s (maximum %s), which delays every failover",
			d.Path, humanize.FixedMillis(d.MedianMS), humanize.FixedMillis(d.MaxMS))
	case d.MaxMS >= brokenDiskMS:
		e.addHostFinding(finding.Note, finding.Disk, "%s: one of %d fsync calls took %s; the median is %s",
			d.Path, d.Writes, humanize.FixedMillis(d.MaxMS), humanize.FixedMillis(d.MedianMS))
	case d.Writes == 0:
		e.addHostFinding(finding.Note, finding.Unknown, "disk: the test ended before the first write to %s", d.Path)
	default:
		e.addHostFinding(finding.OK, finding.Disk, "fsync takes %s (maximum %s)",
			humanize.FixedMillis(d.MedianMS), humanize.FixedMillis(d.MaxMS))
	}
}
