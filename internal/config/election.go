package config

import "github.com/quorate/quorate/internal/util/enum"

// Election selects how the owner of a group is chosen.
type Election uint8

const (
	_         Election = iota
	ElectRaft          // the cluster elects the owner, which must hold a lease
	ElectVRRP          // plain VRRP; during a partition two routers both hold the VIPs
)

// String returns the value of the election key that selects e.
func (e Election) String() string { return enum.Name(e, "election", "raft", "vrrp") }
