package election

import "github.com/quorate/quorate/fsm"

// What 8e083f1 had here, for programs that were written against it.

// Epoch is the epoch whose answers count.
//
// Deprecated: whoever calls SetEpoch knows it.
func (h *Holder) Epoch() uint64 { return h.epoch }

// NewerThan reports whether s was taken after o. Stamps of different boots are not ordered, and then the answer is false
// both ways.
//
// Deprecated: compare Boot and At.
func (s Stamp) NewerThan(o Stamp) bool { return s.Boot == o.Boot && s.At > o.At }

// CampaignAt is CampaignTurn for a cluster without a witness.
//
// Deprecated: use CampaignTurn.
func (h *Hearing) CampaignAt(now Instant, leader fsm.InstanceID, voters VoterSet, last Instant) (Instant, bool) {
	return h.CampaignTurn(now, leader, voters, nil, last)
}

// StandsBackFor returns the leader of the cluster for which the one of a node has to stand back, or nil if there is none.
//
// Deprecated: use Judge.
func StandsBackFor(self Hello, replies []Hello) *Hello {
	_, winner := Judge(self, replies)
	return winner
}
