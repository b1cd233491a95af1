package vrrpcompat

import (
	"net/netip"

	"github.com/quorate/quorate/internal/util/enum"
)

// A State is the state of a virtual router (RFC 9568, section 6.3). Zero is invalid.
type State uint8

const (
	_ State = iota
	// Initialize means that the router is waiting for a Startup event and a usable interface.
	Initialize
	// Backup means that the router is monitoring the Active router.
	Backup
	// Active means that the router serves the VIPs and sends adverts.
	Active
)

// String returns the name used in RFC 9568.
func (s State) String() string { return enum.Name(s, "state", "Initialize", "Backup", "Active") }

// A Cause is the reason for a Router's state change. Its String method returns a stable kebab-case
// name that is used as a metric label. Zero is invalid.
type Cause uint8

const (
	_ Cause = iota
	// CauseStartup means that the Router received Startup while its interface was usable.
	CauseStartup
	// CauseShutdown means that the Router received Shutdown.
	CauseShutdown
	// CauseLinkUp means that the interface became able to send adverts.
	CauseLinkUp
	// CauseLinkDown means that the interface can no longer send adverts.
	CauseLinkDown
	// CauseSilence means that no advert from an Active router arrived within the
	// Active_Down_Interval.
	CauseSilence
	// CauseReleased means that the Active router sent priority 0, and no other router took over
	// within the Skew_Time.
	CauseReleased
	// CauseOutranked means that a router with a higher priority is Active, or one with the same
	// priority and a higher address.
	CauseOutranked

	causeEnd
)

// String returns the name, such as "outranked".
func (c Cause) String() string {
	return enum.Name(c, "cause",
		"startup", "shutdown", "link-up", "link-down", "silence", "released", "outranked")
}

// An Event is an input to Router.Step or YieldGate.Step.
type Event interface{ event() }

// Events accepted by a Router. Deliver each event once, in the order in which they occurred.
// Deliver all adverts queued in the socket before a Tick; otherwise, after a process pause, the
// Tick would time out an Active router whose adverts are still waiting to be read.
type (
	// Startup enables the virtual router (RFC 9568, section 6.4.1).
	Startup struct{}
	// Shutdown disables the virtual router, because it is no longer wanted or a health check that
	// it depends on has failed.
	Shutdown struct{}
	// LinkUp reports that adverts can be sent from Source, an address of the local interface in the
	// virtual router's family. Zones are ignored. Deliver the event again whenever the source
	// changes. With unicast peers, Source is the address used for one of them.
	LinkUp struct{ Source netip.Addr }
	// LinkDown reports that adverts cannot be sent, because the interface is down, was deleted or
	// has no usable source address.
	LinkDown struct{}
	// AdvertReceived delivers an advert that Decode accepted and that arrived on the virtual
	// router's interface and family. Its address slice is not retained.
	//
	// From is the sender. Self is the source address of the adverts that this host sends to it, and
	// breaks a tie between equal priorities. If Self is the zero netip.Addr, the source from LinkUp
	// is used. If Self is 0.0.0.0 or ::, this host cannot send adverts to the sender, which then
	// wins the tie.
	//
	// Unheard applies only to a YieldGate. If it is set, this host's adverts do not reach the
	// sender, which therefore stays Active regardless of priority.
	AdvertReceived struct {
		From    netip.Addr
		Advert  Advert
		Self    netip.Addr
		Unheard bool
	}
	// SetPriority changes the router's priority at run time, for example because of a tracked
	// interface. The address owner keeps priority 255. For other routers the value is clamped to
	// the range 1 to 254.
	SetPriority struct{ Priority Priority }
	// Tick reports that the deadline returned by NextTick has been reached. An early Tick has no
	// effect.
	Tick struct{}
)

// Events accepted only by a YieldGate, which also accepts LinkUp, LinkDown, AdvertReceived and
// Tick.
type (
	// SetServing reports whether this node is serving the VIPs and sending adverts.
	SetServing struct{ Yes bool }
	// SetClusterSources sets the source addresses from which the cluster's other nodes send adverts
	// on this interface, replacing the previous list. Zones are ignored.
	SetClusterSources struct{ From []netip.Addr }
	// RetractClaim ends the claim of the router with the address From at once, because its adverts
	// have turned out to be the cluster's own. A later advert from that address is a new claim.
	RetractClaim struct{ From netip.Addr }
)

func (SetServing) event()        {}
func (SetClusterSources) event() {}
func (RetractClaim) event()      {}
func (Startup) event()           {}
func (Shutdown) event()          {}
func (LinkUp) event()            {}
func (LinkDown) event()          {}
func (AdvertReceived) event()    {}
func (SetPriority) event()       {}
func (Tick) event()              {}

// An Effect is an action that the caller of Step must perform. Effects must be performed in order.
type Effect interface{ effect() }

// The actions that a Router asks its caller to perform. Of these, a YieldGate uses SendAdvert,
// Announce and Refused too.
type (
	// SendAdvert asks the caller to send an advert with this priority in each configured version
	// (see VirtualRouter.Adverts).
	SendAdvert struct{ Priority Priority }
	// Bind asks the caller to start serving the VIPs: to reply to ARP or neighbour discovery, and
	// to handle traffic for the virtual MAC address. Accept controls whether packets addressed to
	// the VIPs themselves are accepted (Accept_Mode, RFC 9568, section 6.1). Neighbour
	// solicitations are answered in either case.
	Bind struct{ Accept bool }
	// Unbind asks the caller to stop serving the VIPs, undoing Bind.
	Unbind struct{}
	// Announce asks the caller to send gratuitous ARP or unsolicited neighbour advertisements for
	// the VIPs, so that hosts and switches update their caches.
	Announce struct{}
	// StateChanged reports a state transition.
	StateChanged struct {
		From, To State
		Cause    Cause
	}
	// AdvertRejected reports that an advert was rejected and ignored.
	AdvertRejected struct {
		From netip.Addr
		Err  *Reject
	}
	// OwnerConflict reports that another router also claims to be the address owner, by sending
	// priority 255.
	OwnerConflict struct{ From netip.Addr }
)

// Effects returned only by a YieldGate.
type (
	// Yield asks the caller to stop serving the VIPs immediately, because an external router
	// outranks this node.
	Yield struct{ To Rival }
	// Resume reports that no router outside the cluster prevents this node from serving the VIPs. A
	// Gate returns it whenever it starts to allow serving, including the first time.
	Resume struct{}
	// OutrankedAlarm reports that an external router outranks this node, which keeps the VIPs
	// because of PolicyHold. Both routers are then serving them. OutrankedAlarm is returned once
	// each time this condition begins.
	OutrankedAlarm struct{ Of Rival }
	// OutrankedAlarmCleared reports that no router outranks this node any more.
	OutrankedAlarmCleared struct{}
)

func (Yield) effect()                 {}
func (Resume) effect()                {}
func (OutrankedAlarm) effect()        {}
func (OutrankedAlarmCleared) effect() {}
func (SendAdvert) effect()            {}
func (Bind) effect()                  {}
func (Unbind) effect()                {}
func (Announce) effect()              {}
func (StateChanged) effect()          {}
func (AdvertRejected) effect()        {}
func (OwnerConflict) effect()         {}

// localAddr returns the local address that breaks a priority tie with the sender: ev.Self if it is
// set, and otherwise linkUp, the source address from the last LinkUp event.
func (ev *AdvertReceived) localAddr(linkUp netip.Addr) netip.Addr {
	if ev.Self.IsValid() {
		return ev.Self.WithZone("")
	}
	return linkUp
}
