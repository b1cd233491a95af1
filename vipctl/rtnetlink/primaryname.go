package rtnetlink

import (
	"errors"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// IndexByPrimaryName is like InterfaceIndex, but accepts the same names as net.InterfaceByName. It
// returns ENODEV for an alternative name or an address label.
func IndexByPrimaryName(name string) (int, error) {
	link, err := netlink.LinkByName(name)
	if errors.As(err, &netlink.LinkNotFoundError{}) || err == nil && link.Attrs().Name != name {
		return 0, unix.ENODEV
	}
	if err != nil {
		return 0, err
	}
	return link.Attrs().Index, nil
}
