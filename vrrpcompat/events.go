package vrrpcompat

import (
	"net/netip"

	"github.com/quorate/quorate/internal/util/enum"
)

// A State of a virtual router (RFC 9568, section 6.3). Zero is invalid.
type State uint8

const (
	_ State = iota
	// Initialize means that the virtual router waits for a Startup and for an interface that can carry adverts.
	Initialize
	// Backup means that it watches the Active router.
	Backup
	// Active means that it answers for the addresses and sends adverts.
	Active
)

// String returns the name as RFC 9568 writes it.
func (s State) String() string { return enum.Name(s, "state", "Initialize", "Backup", "Active") }

// A Cause is the reason why a Router changed its state. String returns a kebab-case name that serves as a metric label and never
// changes. Zero is invalid.
type Cause uint8

const (
	_ Cause = iota
	// CauseStartup means that the Router was told to start, and the interface can carry adverts.
	CauseStartup
	// CauseShutdown means that the Router was told to stop.
	CauseShutdown
	// CauseLinkUp means that the interface can carry adverts again.
	CauseLinkUp
	// CauseLinkDown means that the interface cannot carry adverts.
	CauseLinkDown
	// CauseSilence means that no Active router was heard for the Active_Down_Interval.
	CauseSilence
	// CauseReleased means that the Active router sent priority 0, and no other one was heard for the Skew_Time.
	CauseReleased
	// CauseOutranked means that a router with a higher priority is Active, or one with the same priority and a higher address.
	CauseOutranked

	causeEnd
)

// String returns the name, such as "outranked".
func (c Cause) String() string {
	return enum.Name(c, "cause",
		"startup", "shutdown", "link-up", "link-down", "silence", "released", "outranked")
}

// An Event is something that happened. Router.Step or Gate.Step takes it.
type Event interface{ event() }

// The events of a Router. Each is delivered once, in the order in which it happened. What the socket holds is delivered before a
// Tick: after a pause of the process, a Tick first would find an Active router silent whose adverts wait to be read.
type (
	// Startup says that the virtual router is wanted (RFC 9568, section 6.4.1).
	Startup struct{}
	// Shutdown says that it is not wanted any more, or that a check on which it depends has failed.
	Shutdown struct{}
	// LinkUp says that adverts can be sent from Source, an address of this host's interface and of the virtual router's family.
	// Zones are ignored. The event comes again when the source changes. With unicast peers Source is the address for one of them.
	LinkUp struct{ Source netip.Addr }
	// LinkDown says that no adverts can be sent, because the interface is down or gone, or has no address to send from.
	LinkDown struct{}
	// Received has an advert that Decode accepted and that came on the virtual router's interface and family. The addresses in it
	// are not kept.
	//
	// Self is the source address of our adverts to From, with which From compares its own. If it is the zero address, the one of
	// LinkUp counts. If it is unspecified (0.0.0.0 or ::), we cannot send adverts to From, and From has the better address.
	// Unheard is for a Gate: From cannot hear us, so it stays Active whatever we send.
	Received struct {
		From    netip.Addr
		Advert  Advert
		Self    netip.Addr
		Unheard bool
	}
	// SetPriority changes this router's priority while it runs, as tracking does. An address owner keeps its 255. For all others
	// the value is brought into the range from 1 to 254.
	SetPriority struct{ Priority Priority }
	// Tick says that the instant has come which Wake had named. At other times it does nothing.
	Tick struct{}
)

// The events that only a Gate has, beside LinkUp, LinkDown, Received and Tick.
type (
	// Speaking says whether this node answers for the addresses and sends adverts.
	Speaking struct{ Yes bool }
	// Insiders says from which addresses the other nodes of the cluster send adverts on this interface. Zones are ignored. The
	// list replaces the earlier one.
	Insiders struct{ From []netip.Addr }
)

func (Speaking) event()    {}
func (Insiders) event()    {}
func (Startup) event()     {}
func (Shutdown) event()    {}
func (LinkUp) event()      {}
func (LinkDown) event()    {}
func (Received) event()    {}
func (SetPriority) event() {}
func (Tick) event()        {}

// An Effect is something that the caller of Step has to do. Effects are carried out in order.
type Effect interface{ effect() }

// The effects of a Router. Those of a Gate are Send, Announce and Refused of these, and its own.
type (
	// Send tells the caller to send one advert with this priority, or one of each version (Virtual.Adverts).
	Send struct{ Priority Priority }
	// Bind tells the caller to answer for the addresses: by ARP or neighbour discovery, and to traffic for the virtual MAC
	// address. Accept says whether packets to the addresses themselves are taken (Accept_Mode, RFC 9568, section 6.1). Neighbour
	// discovery is always answered.
	Bind struct{ Accept bool }
	// Unbind tells the caller to stop all that.
	Unbind struct{}
	// Announce tells the caller to announce to hosts and switches where the addresses are, by gratuitous ARP or unsolicited
	// neighbour advertisements.
	Announce struct{}
	// Changed says that the state has changed.
	Changed struct {
		From, To State
		Cause    Cause
	}
	// Refused says that an advert was ignored because something is wrong with it.
	Refused struct {
		From netip.Addr
		Err  *Reject
	}
	// OwnerConflict says that another router claims to own the addresses too. It sent priority 255, as we do.
	OwnerConflict struct{ From netip.Addr }
)

// The effects that only a Gate has.
type (
	// Yield tells the caller to stop answering for the addresses at once, because the Gate does not allow it any more.
	Yield struct{ To Rival }
	// Resume says that the Gate allows it again, or for the first time.
	Resume struct{}
	// Alarm says that a router outranks this node, which keeps the addresses all the same, as configured. So two routers answer.
	// It comes once each time that this begins.
	Alarm struct{ Of Rival }
	// AlarmOver says that no router outranks this node any more.
	AlarmOver struct{}
)

func (Yield) effect()         {}
func (Resume) effect()        {}
func (Alarm) effect()         {}
func (AlarmOver) effect()     {}
func (Send) effect()          {}
func (Bind) effect()          {}
func (Unbind) effect()        {}
func (Announce) effect()      {}
func (Changed) effect()       {}
func (Refused) effect()       {}
func (OwnerConflict) effect() {}

// self returns this host's address in a tie with the sender.
func (ev *Received) localAddr(linkUp netip.Addr) netip.Addr {
	if ev.Self.IsValid() {
		return ev.Self.WithZone("")
	}
	return linkUp
}
