package sim

// This file is the oracle of TestConditions. It knows the true conditions of the hosts and what the manual
// promises, and shares no code with the product.

// A usefulness says how well a host would serve the clients. A greater value is better.
type usefulness int

const (
	servesNobody usefulness = iota
	// A weighted health check is a preference, but one that outweighs a lost address.
	notPreferredWithoutAddress
	notPreferred
	servesPerhaps // the VIP's own prefix may be enough to reach the clients
	servesFully
)

func (s conditionSet) usefulness() usefulness {
	switch {
	case s.has(serviceFaults | carrierLost | lanLost):
		return servesNobody
	case s.has(weightedFails) && s.has(addressLost):
		return notPreferredWithoutAddress
	case s.has(weightedFails):
		return notPreferred
	case s.has(addressLost):
		return servesPerhaps
	}
	return servesFully
}

// An oracle judges the placement of one group.
type oracle struct {
	release      bool // when_all_fail: release
	needsAddress bool // the VRRP adverts are sent from the address that a host can lose
}

// canHold reports whether a host would keep the VIP up if the group stayed there.
func (o oracle) canHold(s conditionSet) bool {
	return !s.has(carrierLost|wontStart) && !(o.release && s.has(serviceFaults))
}

// mayTake reports whether a host may get the group from the host from. One that cannot send adverts must not
// take it from one that does, because an external router would take over beside it.
func (o oracle) mayTake(to, from conditionSet) bool {
	silencesAdverts := o.needsAddress && to.has(addressLost) && !from.has(addressLost) && o.canHold(from)
	return !to.has(drained|roleFails) && !silencesAdverts
}

// judgePlace says what is wrong with a VIP that has settled on holder although other exists, or returns "".
func (o oracle) judgePlace(holder, other conditionSet) string {
	switch {
	case o.mayTake(other, holder) && other.usefulness() > holder.usefulness():
		return "stays on a worse host"
	case holder.has(drained) && other == 0:
		return "stays on a drained host"
	case o.release && holder.has(serviceFaults):
		return "is not released"
	}
	return ""
}

// allowsMove reports whether the group may leave one host for another. isFailback means that preempt is on, and
// the target has the higher priority. Priorities also decide between hosts that are equally useful or useless.
func (o oracle) allowsMove(from, to conditionSet, isFailback bool) bool {
	gain := to.usefulness() - from.usefulness()
	obeysDrain := from.has(drained) && (to.usefulness() > servesNobody || gain == 0)
	return o.mayTake(to, from) && (!o.canHold(from) || gain > 0 || isFailback && gain == 0 || obeysDrain)
}
