package setup

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/cli/preflight"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/values"
)

// WitnessAt returns the address by which clusters reach a witness on this host, and the address on which it has to listen. An
// empty argument means that WitnessAt chooses the address itself.
func WitnessAt(address, listen string) (reached, at netip.AddrPort, err error) {
	if address == "" {
		links, err := preflight.Links(fsm.Document{})
		if err != nil {
			return reached, at, err
		}
		own, err := OwnAddresses(links)
		if err != nil {
			return reached, at, err
		}
		if len(own) == 0 {
			return reached, at, errors.New("this host has no address: give --address")
		}
		address = own[0].Address.String()
	}
	reached, err = netip.ParseAddrPort(values.WithPort(address))
	if err != nil || reached.Addr().IsUnspecified() || reached.Port() == 0 {
		return reached, at, fmt.Errorf("--address must be one by which other hosts reach this one, such as 198.51.100.7, got %s", address)
	}
	if listen == "" {
		all := netip.IPv4Unspecified()
		if reached.Addr().Is6() {
			all = netip.IPv6Unspecified()
		}
		return reached, netip.AddrPortFrom(all, reached.Port()), nil
	}
	if at, err = netip.ParseAddrPort(listen); err != nil || at.Port() == 0 {
		return reached, at, fmt.Errorf("--listen must be ADDRESS:PORT, such as 0.0.0.0:%d, got %s", config.DefaultPort, listen)
	}
	return reached, at, nil
}
