package votes

import (
	"net/netip"

	"github.com/quorate/quorate/fsm"
)

// A node that has started at a new address may be a copy of a host that is still running. The node
// therefore takes part in Raft only after a leader, elected by the other voters, has recorded the
// address.

// MaxVotersAllNeeded is the largest number of voters at which a majority needs every one of them.
const MaxVotersAllNeeded = 2

// MayRequestVotes reports whether a node at the address own may open Raft connections. Its Raft
// configuration has the given number of voters, and lists the node at recorded, which is the zero
// value if the node is not listed.
//
// Without this rule, copies of the hosts could elect a leader with a voter that they share with the
// originals, such as a witness. A cluster of two is exempt, because the other voter could never
// record the address alone.
//
//quorate:rule no-election-from-new-address
func MayRequestVotes(own, recorded netip.AddrPort, voters int) bool {
	moved := recorded.IsValid() && recorded != own
	return !moved || voters <= MaxVotersAllNeeded
}

// MayRecordAddress reports whether the leader may record a new address for the node registered.
// The occupant is the node that replied at the registered address, or the zero value if none did.
//
//quorate:rule copy-never-displaces-original
func MayRecordAddress(registered, occupant fsm.Node) bool {
	return occupant.ID != registered.ID || occupant.Address != registered.Address
}
