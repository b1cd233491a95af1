package diagnose

import (
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

// unappliedFindings reports a configuration file whose edits were not applied to the cluster.
func unappliedFindings(s nodestatus.Status) (out findingList) {
	if f := s.UnappliedFile; f != nil {
		out.add(finding.NotApplied, finding.Warning, f.Hint, "%s", unappliedMessage(f))
	}
	return out
}

// DescribeUnappliedFile returns the problem and its fix in one line, or "" if f is nil.
func DescribeUnappliedFile(f *nodestatus.UnappliedFile) string {
	if f == nil {
		return ""
	}
	return unappliedMessage(f) + ": " + f.Hint
}

func unappliedMessage(f *nodestatus.UnappliedFile) string {
	return "the vips, checks or hooks in " + f.Path + " differ from the cluster configuration and are not active"
}
