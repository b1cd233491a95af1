package nodestatus

// MoveEffects describes what a manual move does besides moving its group.
type MoveEffects struct {
	// EndsAddressLoss means that the target forgets that it has lost its own address for the group, or for
	// one that must be together with it.
	EndsAddressLoss bool
	// Followers lists the groups with a before_active hook that move along, and may pull the group back.
	Followers []string
}
