package admin

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/doctor/drill"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/lan"
)

// A DrillHost performs the steps of a drill that involve the operating system.
type DrillHost interface {
	// LinkFor returns the interface on the LAN of addr. name is the configured interface, if any.
	LinkFor(addr netip.Addr, name string) (kernel.LinkInfo, error)
	// Probe resolves addr on the link every drill.RequestInterval until ctx is done, and reports
	// each request and reply.
	Probe(ctx context.Context, link string, addr netip.Addr, onRequest func(time.Time),
		onReply func(time.Time, net.HardwareAddr)) error
	// Kill ends the daemon without any cleanup.
	Kill()
}

// linuxHost is the DrillHost of a real node.
type linuxHost struct{ node *Node }

func (h linuxHost) LinkFor(addr netip.Addr, name string) (kernel.LinkInfo, error) {
	k := h.node.Kernel
	l, err := k.Link(name)
	if name != "" && !errors.Is(err, kernel.ErrNoLink) {
		return l, err
	}
	// Find the interface by subnet if the group names none, or if this host lacks the named one. A
	// witness, for example, can have different interface names.
	if name, err = k.LinkFor(addr); err != nil {
		return l, err
	}
	return k.Link(name)
}

func (h linuxHost) Probe(ctx context.Context, link string, addr netip.Addr, onRequest func(time.Time),
	onReply func(time.Time, net.HardwareAddr)) error {
	return lan.Of(h.node.Kernel).Ping(ctx, link, addr, drill.RequestInterval, onRequest, onReply)
}

func (linuxHost) Kill() {
	_ = unix.Kill(unix.Getpid(), unix.SIGKILL) // cannot fail for the calling process
}
