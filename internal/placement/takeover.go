package placement

import (
	"fmt"

	"github.com/quorate/quorate/fsm"
)

// This file has the conditions under which a group would get an eligible owner and still stay down.

// IsIncomplete reports whether the group's owner serves it, but has not added all of its VIPs. That lasts
// if another host uses an address that was added to the group. The owner keeps the other VIPs up, but a
// new owner brings up all or none.
func (in *Inputs) IsIncomplete(group string) bool {
	owner := in.Nodes[in.Owner(group)]
	return owner.Recent && owner.Reports[group].Incomplete
}

// WhyHeldElsewhere returns why target would have to wait for another node before it brings up g, or "".
func (in *Inputs) WhyHeldElsewhere(g *fsm.Group, target fsm.InstanceID) string {
	holders := in.State.UnconfirmedHolders(g, target)
	if len(holders) == 0 {
		return ""
	}
	return fmt.Sprintf("%s may still hold %s without a lease under an earlier configuration (on_quorum_loss: hold)",
		in.State.NameOf(holders[0].Node), holders[0].Addresses[0])
}

// WhyStaysDown returns why the named group, or one that moves with it, would stay down on target, or "".
func (in *Inputs) WhyStaysDown(group string, target fsm.InstanceID) string {
	for _, g := range in.State.Document.AffinitySetOf(group) {
		if in.Owner(g.Name) == target {
			continue
		}
		if in.IsIncomplete(g.Name) {
			return fmt.Sprintf("%s has not been able to add all VIPs of %s, and a new owner must bring up all of them; "+
				"run `quorate status` on %[1]s to see whether another host uses one", in.State.NameOf(in.Owner(g.Name)), g.Name)
		}
		if reason := in.WhyHeldElsewhere(g, target); reason != "" {
			return reason
		}
	}
	return ""
}
