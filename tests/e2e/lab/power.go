package lab

import (
	"context"
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/eventually"
)

// The states of a bridge port, from linux/if_bridge.h.
const (
	portDisabled   = 0
	portForwarding = 3
)

// DisablePort makes the switch drop all frames to and from the host, whose carrier stays up. Unlike
// [Host.Isolate] it starts no process, so it suits a fault whose length matters. A change of the
// carrier enables the port again.
func (h *Host) DisablePort() error { return h.setPortState(portDisabled) }

// EnablePort undoes DisablePort.
func (h *Host) EnablePort() error { return h.setPortState(portForwarding) }

func (h *Host) setPortState(state byte) error {
	err := h.lab.bridge.do(func() error {
		port, err := netlink.LinkByName(h.port)
		if err != nil {
			return err
		}
		header := nl.NewIfInfomsg(unix.AF_BRIDGE)
		header.Index = int32(port.Attrs().Index)
		settings := nl.NewRtAttr(unix.IFLA_PROTINFO|unix.NLA_F_NESTED, nil)
		settings.AddRtAttr(nl.IFLA_BRPORT_STATE, []byte{state})
		req := nl.NewNetlinkRequest(unix.RTM_SETLINK, unix.NLM_F_ACK)
		req.AddData(header)
		req.AddData(settings)
		_, err = req.Execute(unix.NETLINK_ROUTE, 0)
		return err
	})
	if err != nil {
		return fmt.Errorf("set the state of the switch port of %s: %w", h.Name, err)
	}
	return nil
}

// PowerOff disconnects the host and replaces its network namespace with an empty one. The host
// thereby loses its addresses, sockets and BPF programs, and quorate sees a new boot ID. The caller
// must first end the host's processes.
func (h *Host) PowerOff() error {
	if h.nl != nil {
		h.nl.Close()
		h.nl = nil
	}
	unplug := func() error { return netlink.LinkDel(namedLink(h.port)) }
	if err := errors.Join(h.lab.bridge.do(unplug), h.ns.recreate()); err != nil {
		return fmt.Errorf("power off %s: %w", h.Name, err)
	}
	return nil
}

// PowerOn gives a host from [Lab.AddHost] its eth0 again after PowerOff, with the same MAC and IP
// addresses. It returns when the link is up.
func (h *Host) PowerOn(ctx context.Context) error {
	if err := h.plugIn(); err != nil {
		return fmt.Errorf("power on %s: %w", h.Name, err)
	}
	if err := h.ns.do(h.configureLinks); err != nil {
		return fmt.Errorf("power on %s: %w", h.Name, err)
	}
	return h.WaitLinkUp(ctx, "eth0")
}

// plugIn creates the host's eth0 with its known MAC address, and leaves it down.
func (h *Host) plugIn() error {
	thread, err := h.prepareNamespace()
	if err != nil {
		return err
	}
	return h.lab.bridge.do(func() error { return h.addVeth(thread, h.MAC[:]) })
}

// WaitLinkUp waits until the kernel reports the named interface as up, which can be a second after
// it has carrier.
func (h *Host) WaitLinkUp(ctx context.Context, name string) error {
	for deadline := Now().Add(eventually.Slack); Now() < deadline; {
		link, err := h.nl.LinkByName(name)
		if err != nil || link.Attrs().OperState == netlink.OperUp {
			return err
		}
		if err := Sleep(ctx, DefaultPeriod); err != nil {
			return err
		}
	}
	return fmt.Errorf("%s of %s is not up after %v", name, h.Name, eventually.Slack)
}
