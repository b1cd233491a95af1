package diagnose

import (
	"slices"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// NeedsPeerForecasts reports whether doctor must take the forecasts from another node's status. A node
// that cannot store the Raft log stays behind until its disk is repaired, and makes no forecast
// meanwhile. The verdict of doctor would then depend on the host on which it runs.
func NeedsPeerForecasts(s nodestatus.Status) bool {
	self := findMember(s, s.Node)
	return s.Quorum && self.Lagging && self.UnableCode == nodestatus.CodeDiskFailed
}

// withPeerForecasts returns the coordinating node's status, with the forecasts of a voter that is up to
// date if NeedsPeerForecasts is true. A group keeps its forecast if the two nodes differ about its owner.
func withPeerForecasts(in doctor.ProbeResult) *nodestatus.Status {
	if in.Status == nil || !NeedsPeerForecasts(*in.Status) {
		return in.Status
	}
	peer, found := slicesx.Find(in.Answers, isFromCurrentVoter)
	if !found {
		return in.Status
	}
	s := *in.Status
	s.VIPs = slices.Clone(s.VIPs)
	for i := range s.VIPs {
		own := &s.VIPs[i]
		current := findGroup(*peer.Facts.Status, own.Name)
		if current.Forecast != nil && current.Owner == own.Owner {
			own.Forecast = current.Forecast
			own.NoStandby = current.NoStandby
		}
	}
	return &s
}

// isFromCurrentVoter reports whether a reply has the status of a working voter that has caught up.
func isFromCurrentVoter(r doctor.Reply) bool {
	if r.Facts == nil || r.Facts.Status == nil {
		return false
	}
	s := *r.Facts.Status
	self := findMember(s, s.Node)
	return s.Quorum && IsWorkingVoter(self) && !self.Lagging
}
