package fsm

import (
	"net/netip"
	"time"
)

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [MaxASPathLength].
const LongestPath = MaxASPathLength

// Deprecated: use [StaleRouteTime].
const RouteTime = StaleRouteTime

// Deprecated: use [Eligible].
func Fit(s *State, v PlacementView, g *Group, id InstanceID) bool { return Eligible(s, v, g, id) }

// Deprecated: use [Healthy].
func Well(s *State, v PlacementView, g *Group, id InstanceID) bool { return Healthy(s, v, g, id) }

// Deprecated: use [IsIPv6LinkLocal].
func OneLink(a netip.Addr) bool { return IsIPv6LinkLocal(a) }

// Deprecated: use [SameVIPConfig].
func SameReach(a, b Group) bool { return SameVIPConfig(a, b) }

// Deprecated: use [CommitTiming].
type Committed = CommitTiming

// Deprecated: use [TakeoverTiming].
type Opened = TakeoverTiming

// Deprecated: use [CheckFailure].
type Failed = CheckFailure

// Deprecated: use [LeaseLapse].
type Lapsed = LeaseLapse

// Deprecated: use [OwnerInterruption].
type Reopened = OwnerInterruption

// Deprecated: use [UnconfirmedHold].
type HeldOn = UnconfirmedHold

// Deprecated: use [ProcessOrUnit].
type Local = ProcessOrUnit

// Deprecated: use [Document.AffinityRoots].
func (d Document) Heads() []int { return d.AffinityRoots() }

// Deprecated: use [Document.OnlyPart].
func (d Document) Only(part string) Document { return d.OnlyPart(part) }

// Deprecated: use [Document.WithPart].
func (d Document) With(next Document) (Document, error) { return d.WithPart(next) }

// Deprecated: use [Group.InterfaceOf].
func (g *Group) DeviceOf(a netip.Addr) string { return g.InterfaceOf(a) }

// Deprecated: use [Group.ScopedAddrs].
func (g Group) OnLinks() []netip.Addr { return g.ScopedAddrs() }

// Deprecated: use [Group.UsesBGP].
func (g Group) Routed() bool { return g.UsesBGP() }

// Deprecated: use [Group.AddressSettings].
func (g Group) Standing(a netip.Addr) AddressSpec { return g.AddressSettings(a) }

// Deprecated: use [HTTPCheck.UsesNodeAddress].
func (h HTTPCheck) OwnHost() bool { return h.UsesNodeAddress() }

// Deprecated: use [ReasonTakeoverTimeout].
const ReasonNotOpen = ReasonTakeoverTimeout

// Deprecated: use [Reason.OwnerKeepsServing].
func (r Reason) Serves() bool { return r.OwnerKeepsServing() }

// Deprecated: use [Reason.ServesUntilApplied].
func (r Reason) UntilTold() bool { return r.ServesUntilApplied() }

// Deprecated: use [State.CommonLevel].
func (s *State) Agreed(supported func(InstanceID) (level uint8, reported bool)) uint8 {
	return s.CommonLevel(supported)
}

// Deprecated: use [State.UnconfirmedHolders].
func (s *State) Awaited(g *Group, node InstanceID) (holders []UnconfirmedHold) {
	return s.UnconfirmedHolders(g, node)
}

// Deprecated: use [State.WaitReason].
func (s *State) AwaitedWhy(g *Group) string { return s.WaitReason(g) }

// Deprecated: use [State.OwnerChange].
func (s *State) Change(group string, epoch uint64) (*Event, bool) { return s.OwnerChange(group, epoch) }

// Deprecated: use [State.NextOwnerChange].
func (s *State) ChangeAfter(group string, epoch uint64) (*Event, bool) {
	return s.NextOwnerChange(group, epoch)
}

// Deprecated: use [State.PartRevision].
func (s *State) Changed(part string) uint64 { return s.PartRevision(part) }

// Deprecated: use [State.LastPlannedMoveSource].
func (s *State) Former(group string) (node InstanceID, epoch uint64) {
	return s.LastPlannedMoveSource(group)
}

// Deprecated: use [State.LastOwnerChanges].
func (s *State) Given() map[string]*Event { return s.LastOwnerChanges() }

// Deprecated: use [Group.VRRPAddrs].
func (g Group) Advertised() []netip.Addr { return g.VRRPAddrs() }

// Deprecated: use [OutrankedPolicy].
type Outranked = OutrankedPolicy

// Deprecated: use [AllFailPolicy].
type AllFail = AllFailPolicy

// Deprecated: use [QuorumLossPolicy].
type QuorumLoss = QuorumLossPolicy

// Deprecated: use [TrackedInterface].
type Track = TrackedInterface

// Deprecated: use [ProbeTarget].
type Target = ProbeTarget

// Deprecated: use [FailoverPhases].
type Phases = FailoverPhases

// Deprecated: use [LapseCause].
type Cause = LapseCause

// Deprecated: use [UnicastPeer].
type Peer = UnicastPeer

// Deprecated: use [AnnounceByLAN].
const ByLAN = AnnounceByLAN

// Deprecated: use [AnnounceByBGP].
const ByBGP = AnnounceByBGP

// Deprecated: use [SortedByName].
func ByName(nodes map[InstanceID]Node) []Node { return SortedByName(nodes) }

// Deprecated: use [ErrAlreadyFormed].
var ErrFormed = ErrAlreadyFormed

// Deprecated: use [ErrNewerVersion].
var ErrNewer = ErrNewerVersion

// Deprecated: use [ReasonFirstOwner].
const ReasonFirst = ReasonFirstOwner

// Deprecated: use [ReasonOwnerRemoved].
const ReasonGone = ReasonOwnerRemoved

// Deprecated: use [ReasonConfigChanged].
const ReasonDocument = ReasonConfigChanged

// Deprecated: use [ReasonCheckRecovered].
const ReasonRestore = ReasonCheckRecovered

// Deprecated: use [EventOwnerChanged].
const EventOwner = EventOwnerChanged

// Deprecated: use [EventNodeChanged].
const EventChanged = EventNodeChanged

// Deprecated: use [PlacementView].
type View = PlacementView

// Deprecated: use [SideEffect].
type Action = SideEffect

// Deprecated: use [AnnounceConfig].
type Announce = AnnounceConfig

// Deprecated: use [EventOwnerResumed].
const EventReopened = EventOwnerResumed

// Deprecated: use [EventConfigChanged].
const EventDocument = EventConfigChanged

// Deprecated: use [ReasonAffinity].
const ReasonTogether = ReasonAffinity

// Deprecated: use [ReasonAntiAffinity].
const ReasonApart = ReasonAntiAffinity

// Deprecated: use [ReasonNoHealthyNode].
const ReasonAllFail = ReasonNoHealthyNode

// Deprecated: use [State.ASPathLength].
func (s *State) PathLength(group string, retention time.Duration) int {
	return s.ASPathLength(group, retention)
}

// Deprecated: use [Assignment.ASPathLength].
func (a Assignment) PathLength() int { return a.ASPathLength() }

// Deprecated: use [State.NewHookReport].
func (s *State) ReportHooks(node InstanceID, errors map[string]string) *Report {
	return s.NewHookReport(node, errors)
}

// Deprecated: use [AddressScope].
type Scope = AddressScope

// Deprecated: use [LapseCauseKind].
type CauseKind = LapseCauseKind
