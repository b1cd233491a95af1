package setup

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/preflight"
)

// WitnessAddrs returns the address at which clusters reach a shared witness on this host, and the
// address that the witness must listen on. An empty address defaults to the first result of
// LocalAddrs, and an empty listen to the wildcard address with the advertised port.
func WitnessAddrs(address, listen string) (advertised, bind netip.AddrPort, err error) {
	if address == "" {
		links, err := preflight.Links(fsm.Document{})
		if err != nil {
			return advertised, bind, err
		}
		local, err := LocalAddrs(links)
		if err != nil {
			return advertised, bind, err
		}
		if len(local) == 0 {
			return advertised, bind, errors.New("this host has no usable address; use --address")
		}
		address = local[0].Address.String()
	}
	advertised, err = netip.ParseAddrPort(values.WithDefaultPort(address))
	if err != nil || advertised.Addr().IsUnspecified() || advertised.Port() == 0 {
		return advertised, bind, fmt.Errorf("--address must be an address at which other hosts reach this one, such "+
			"as 198.51.100.7, got %s", address)
	}
	if listen == "" {
		all := netip.IPv4Unspecified()
		if advertised.Addr().Is6() {
			all = netip.IPv6Unspecified()
		}
		return advertised, netip.AddrPortFrom(all, advertised.Port()), nil
	}
	if bind, err = netip.ParseAddrPort(listen); err != nil || bind.Port() == 0 {
		return advertised, bind,
			fmt.Errorf("--listen must be ADDRESS:PORT, such as 0.0.0.0:%d, got %s", config.DefaultPort, listen)
	}
	return advertised, bind, nil
}
