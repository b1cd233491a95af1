package vipctl

import (
	"net"
	"net/netip"

	"github.com/quorate/quorate/election"
)

// Instant is an alias for election.Instant.
//
// Deprecated: use election.Instant.
type Instant = election.Instant

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [MaxUnicastAnnouncements].
const MaxTold = MaxUnicastAnnouncements

// Deprecated: use [MaxAnnouncementsPerNeighbour].
const MaxToldEach = MaxAnnouncementsPerNeighbour

// Deprecated: use [SameNeighbours].
func Same(a, b []Neighbour) bool { return SameNeighbours(a, b) }

// Deprecated: use [LowerInterfaces].
func Stack(devices map[int]DeviceQueues, top int) [][]int { return LowerInterfaces(devices, top) }

// Deprecated: use [UnicastARP].
func TellARP(addr netip.Addr, mac net.HardwareAddr, to Neighbour) ([]byte, error) {
	return UnicastARP(addr, mac, to)
}

// Deprecated: use [UnicastNS].
func TellNS(addr netip.Addr, mac net.HardwareAddr, to Neighbour) ([]byte, error) {
	return UnicastNS(addr, mac, to)
}

// Deprecated: use [UnicastAnnouncement].
type Telling = UnicastAnnouncement

// Deprecated: use [PlanUnicastAnnouncements].
func Tellings(addrs []netip.Addr, to []Neighbour, limit int) []UnicastAnnouncement {
	return PlanUnicastAnnouncements(addrs, to, limit)
}

// Deprecated: use [QueueDelays].
func Waits(devices map[int]DeviceQueues) map[string]EgressQueueDelay { return QueueDelays(devices) }

// Deprecated: use [EgressQueueDelay].
type Wait = EgressQueueDelay

// Deprecated: use [MaxQueueDelay].
func LongestWait(queues []Queue, maxFrameLen uint64) EgressQueueDelay {
	return MaxQueueDelay(queues, maxFrameLen)
}

// Deprecated: use [Address.ScopedAddr].
func (a Address) OnLink() netip.Addr { return a.ScopedAddr() }

// Deprecated: use [NeighbourCache].
type Book = NeighbourCache

// Deprecated: use [NeighbourCache.Expire].
func (c *NeighbourCache) Forget(now election.Instant) int { return c.Expire(now) }

// Deprecated: use [NeighbourCache.InNetworks].
func (c *NeighbourCache) Near(now election.Instant, networks []netip.Prefix) []Neighbour {
	return c.InNetworks(now, networks)
}

// Deprecated: use [ConflictReportLimiter].
type Claims = ConflictReportLimiter

// Deprecated: use [ConflictReportLimiter.Record].
func (l *ConflictReportLimiter) Heard(now election.Instant, addr netip.Addr, n int) (count int, report bool) {
	return l.Record(now, addr, n)
}

// Deprecated: use [NewestNeighbours].
func Newest(all []Neighbour, limit int) []Neighbour { return NewestNeighbours(all, limit) }

// Deprecated: use [InterfaceVLAN].
type Place = InterfaceVLAN

// Deprecated: use [QueueState.DrainedSince].
func (s QueueState) Passed(earlier QueueState) bool { return s.DrainedSince(earlier) }

// Deprecated: use [ARPForm].
type Form = ARPForm

// Deprecated: use [ARPRequest].
const Request = ARPRequest

// Deprecated: use [ARPReply].
const Reply = ARPReply

// Deprecated: use [MulticastGroup].
type Audience = MulticastGroup

// Deprecated: use [LANSegment].
type Segment = LANSegment

// Deprecated: use [AnnouncementSchedule].
type Announcements = AnnouncementSchedule

// Deprecated: use [Address.SameAs].
func (a Address) Is(b Address) bool { return a.SameAs(b) }

// Deprecated: use [IsFIFO].
func KeepsOrder(queues []Queue) bool { return IsFIFO(queues) }

// Deprecated: use [DeviceQueues].
type QueuedDevice = DeviceQueues

// Deprecated: use [AnnounceBurstSize].
const AnnounceChunk = AnnounceBurstSize
