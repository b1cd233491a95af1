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

// Deprecated: use [FilterWords].
func Head(cluster Tag) (first, mask, second uint32) { return FilterWords(cluster) }

// Deprecated: use [Actions].
type Deed = Actions

// Deprecated: use [Status].
type News = Status

// Deprecated: use [Port.RecordReply].
func (p *Port) Answered(at election.Instant) { p.RecordReply(at) }

// Deprecated: use [Port.RecordOverflow].
func (p *Port) Flooded(now election.Instant) { p.RecordOverflow(now) }

// Deprecated: use [Port.Receive].
func (p *Port) Hear(at election.Instant, h Hello) { p.Receive(at, h) }

// Deprecated: use [Port.UnreachableReports].
func (p *Port) Misses(now election.Instant) map[netip.Addr][]Tag { return p.UnreachableReports(now) }

// Deprecated: use [Port.IsPaired].
func (p *Port) Pairs(peer Tag, now election.Instant) bool { return p.IsPaired(peer, now) }

// Deprecated: use [Port.Step].
func (p *Port) Turn(now election.Instant) (d Actions) { return p.Step(now) }

// Deprecated: use [Unconfirmed].
const Doubted = Unconfirmed

// Deprecated: use [Reachable].
const Reached = Reachable

// Deprecated: use [HoldDown].
const Rests = HoldDown

// Deprecated: use [ReplyTimeout].
const AnswerWithin = ReplyTimeout
