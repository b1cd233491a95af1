package hello

import (
	"net/netip"

	"github.com/quorate/quorate/election"
)

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [Interval].
const Every = Interval

// Deprecated: use [MaxEarlySend].
const Early = MaxEarlySend

// Deprecated: use [MaxPeers].
const MaxHears = MaxPeers

// Deprecated: use [MaxUnreachableVIPs].
const MaxSilent = MaxUnreachableVIPs

// Deprecated: use [SocketFilterPattern].
func Head(cluster ShortID) (first, mask, second uint32) { return SocketFilterPattern(cluster) }

// Deprecated: use [Actions].
type Deed = Actions

// Deprecated: use [Status].
type News = Status

// Deprecated: use [LANMonitor.RecordReply].
func (lm *LANMonitor) Answered(at election.Instant) { lm.RecordReply(at) }

// Deprecated: use [LANMonitor.RecordOverflow].
func (lm *LANMonitor) Flooded(now election.Instant) { lm.RecordOverflow(now) }

// Deprecated: use [LANMonitor.Receive].
func (lm *LANMonitor) Hear(at election.Instant, h Hello) { lm.Receive(at, h) }

// Deprecated: use [LANMonitor.UnreachableReports].
func (lm *LANMonitor) Misses(now election.Instant) map[netip.Addr][]ShortID {
	return lm.UnreachableReports(now)
}

// Deprecated: use [LANMonitor.IsPaired].
func (lm *LANMonitor) Pairs(peer ShortID, now election.Instant) bool { return lm.IsPaired(peer, now) }

// Deprecated: use [LANMonitor.Step].
func (lm *LANMonitor) Turn(now election.Instant) (d Actions) { return lm.Step(now) }

// Deprecated: use [Unconfirmed].
const Doubted = Unconfirmed

// Deprecated: use [Reachable].
const Reached = Reachable

// Deprecated: use [HoldDown].
const Rests = HoldDown

// Deprecated: use [ReplyTimeout].
const AnswerWithin = ReplyTimeout

// Deprecated: use [LANMonitor].
type Port = LANMonitor

// Deprecated: use [ShortID].
type Tag = ShortID
