package config

import "github.com/quorate/quorate/internal/util/enum"

// An Election says who decides which node owns a group.
type Election uint8

const (
	_         Election = iota
	ElectRaft          // a cluster agrees on the owner, and a lease guards it
	ElectVRRP          // only VRRP decides; two routers that do not hear each other both answer
)

// String returns the election's word in the configuration file.
func (e Election) String() string { return enum.Name(e, "election", "raft", "vrrp") }
