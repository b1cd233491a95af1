package election

import "github.com/quorate/quorate/fsm"

// This file keeps the API of release 8e083f1 for programs that were written against it.

// Epoch returns the epoch (the Raft log index of an owner assignment) for which the holder accepts
// replies.
//
// Deprecated: remember the value that was passed to SetEpoch.
func (h *Holder) Epoch() uint64 { return h.epoch }

// NewerThan reports whether s was taken after o. Stamps of different boots are not ordered, so the
// result for them is false in both directions.
//
// Deprecated: compare Boot and At.
func (s Stamp) NewerThan(o Stamp) bool { return s.Boot == o.Boot && s.At > o.At }

// CampaignAt is CampaignTurn for a cluster without a witness.
//
// Deprecated: use CampaignTurn.
func (h *Hearing) CampaignAt(now Instant, leader fsm.InstanceID, voters VoterSet, last Instant) (Instant, bool) {
	return h.CampaignTurn(now, leader, voters, nil, last)
}

// StandsBackFor checks replies for a rival cluster with the same name and key, to which the cluster
// of self must give up its VIPs. It returns the Hello of that cluster's leader, or nil if there is
// none.
//
// Deprecated: use Judge.
func StandsBackFor(self Hello, replies []Hello) *Hello {
	_, winner := Judge(self, replies)
	return winner
}
