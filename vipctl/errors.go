package vipctl

import "errors"

// ErrNoSubnet means that none of the host's interfaces has a subnet that contains an address. The error
// that wraps it goes on to name the address.
var ErrNoSubnet = errors.New("no interface's subnet contains")
