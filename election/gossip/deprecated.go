package gossip

import (
	"net/netip"
)

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [ReturnPathLearner].
type Learner = ReturnPathLearner

// Deprecated: use [Gossip.RejectedCounts].
func (g *Gossip) Foreign() map[RejectReason]uint64 { return g.RejectedCounts() }

// Deprecated: use [Gossip.SendBatch].
func (g *Gossip) SendTogether(to netip.AddrPort, payloads [][]byte) error {
	return g.SendBatch(to, payloads)
}

// Deprecated: use [Gossip.SendDoctorProbe].
func (g *Gossip) SendSurvey(to netip.AddrPort, payload []byte) error {
	return g.SendDoctorProbe(to, payload)
}

// Deprecated: use [RejectMessageType].
const ForeignKind = RejectMessageType

// Deprecated: use [EventSink].
type Sink = EventSink

// Deprecated: use [RejectReason].
type ForeignReason = RejectReason

// Deprecated: use [RejectClusterName].
const ForeignCluster = RejectClusterName

// Deprecated: use [RejectClusterKey].
const ForeignKey = RejectClusterKey

// Deprecated: use [RejectWireFormat].
const ForeignFormat = RejectWireFormat
