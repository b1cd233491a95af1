package guard

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/cilium/ebpf"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/agent/core/inherit"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/arpfilter"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// Enforce makes f drop traffic that this host sends from the VIPs in b.
// Addresses that f already blocks stay blocked, and existing lease deadlines are not changed.
func (b Blocklist) Enforce(f *fence.Fence, k *kernel.Kernel) error {
	addrs := slices.Clone(b.Addresses)
	manual, err := k.UnmanagedAddresses(func(a netip.Addr) bool {
		return slices.Contains(b.Addresses, a) || slices.Contains(b.SpeaksFor, a)
	})
	if err != nil {
		return err
	}
	// Block every VIP in b that an operator or another program has added to this host. That
	// includes the VIPs that the host is otherwise allowed to send from without a lease
	// (SpeaksFor), because it would now answer ARP for them.
	for _, s := range manual {
		addrs = append(addrs, s.Prefix.Addr())
	}
	if err := host.SetEgressInterfaces(f, k, addrs, b.Interfaces); err != nil {
		return err
	}
	current, err := f.Blocklist()
	if err != nil {
		return err
	}
	if err := f.SetBlocklist(firstThatFit(current, addrs)); err != nil {
		return err
	}
	if err := b.allowRealServer(f, k); err != nil {
		return err
	}
	// Fails if the kernel lacks support, which the daemon and quorate doctor report.
	_ = f.UpdateARPFilter()
	return nil
}

// allowRealServer lets a backend (real server) behind a load balancer send from the VIPs on its
// loopback interface, which b would otherwise block.
func (b Blocklist) allowRealServer(f *fence.Fence, k *kernel.Kernel) error {
	v, err := k.Snapshot()
	if err != nil {
		return err
	}
	lo, err := host.InspectLoopback(k, v)
	if err != nil {
		return err
	}
	return f.SetRealServerVIPs(slices.DeleteFunc(lo.Addrs, func(a netip.Addr) bool {
		return !slices.Contains(b.Addresses, a) || !inherit.IsRealServerSetup(a, lo)
	}))
}

// An offlineFence is the fence that blocks the VIPs on a host whose daemon is not running.
type offlineFence struct {
	fence     *fence.Fence
	kernel    *kernel.Kernel
	attachErr error // names the interfaces to which the fence could not be attached
}

// openOfflineFence attaches the fence to every interface and makes it block the addresses in b.
func openOfflineFence(b Blocklist) (f *offlineFence, err error) {
	f = &offlineFence{}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.close())
		}
	}()
	if f.kernel, err = kernel.Open(); err != nil {
		return f, err
	}
	f.kernel.SetLinkLocalScope(func() map[netip.Addr][]string { return b.LinkLocal }, func(device int) bool {
		return f.fence.HelloSeen(device)
	})
	if f.fence, err = fence.Open(fence.Options{Tag: host.FenceTag(b.Cluster)}); err != nil {
		return f, err
	}
	_, f.attachErr = f.fence.AttachAll()
	return f, b.Enforce(f.fence, f.kernel)
}

func (f *offlineFence) close() (err error) {
	if f.fence != nil {
		err = f.fence.Close()
	}
	if f.kernel != nil {
		err = errors.Join(err, f.kernel.Close())
	}
	return err
}

// EnforceOnce attaches the fence and makes it block the addresses in b, on a host whose daemon is
// not running. It reports whether it tried to do so. It does nothing if b is empty or another
// process holds the fence lock.
func EnforceOnce(b Blocklist) (attempted bool, err error) {
	if b.IsEmpty() {
		return false, nil
	}
	unlock, err := host.LockFence(b.Cluster)
	if errors.Is(err, host.ErrFenceLocked) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer unlock()
	f, err := openOfflineFence(b)
	if err != nil {
		return true, handleOpenError(b, err)
	}
	return true, errors.Join(f.attachErr, f.close())
}

// handleOpenError handles a failure to set up the fence, and falls back to an ARP filter if BPF is
// unavailable. The returned error describes which protection the host lacks.
func handleOpenError(b Blocklist, err error) error {
	switch {
	case errors.Is(err, ebpf.ErrMapIncompatible):
		// The BPF programs of another quorate version are attached and still block the VIPs.
		return nil
	case errors.Is(err, fence.ErrUnavailable) && blockARP(b) == nil:
		return errors.New("the BPF fence is unavailable: only ARP replies for the cluster's VIPs are blocked on this host")
	}
	return fmt.Errorf("nothing blocks this host from using cluster VIPs that are configured on it: %w", err)
}

// blockARP stops the host from answering ARP for the addresses in b, which is all that a process
// without BPF can do. See package arpfilter.
func blockARP(b Blocklist) error {
	return arpfilter.New(host.FenceTag(b.Cluster)).Set(slices.Concat(b.Addresses, b.SpeaksFor), nil)
}

// recheckInterval is how often all interfaces are checked even without a notification from the
// kernel.
const recheckInterval = 5 * time.Second

// EnforceUntilDaemonStarts blocks the addresses in b from boot until the daemon starts. Unlike
// EnforceOnce, it also covers interfaces and addresses that appear in the meantime. It calls ready
// once all existing ones are covered. It returns when the daemon requests the fence lock or ctx is
// cancelled, and leaves the fence attached.
func EnforceUntilDaemonStarts(ctx context.Context, b Blocklist, ready func()) error {
	if b.IsEmpty() {
		return nil
	}
	requested, unlock, err := host.LockUntilRequested(b.Cluster)
	if errors.Is(err, host.ErrFenceLocked) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unlock()
	f, err := openOfflineFence(b)
	if err != nil {
		return handleOpenError(b, err)
	}
	ready()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	changed := syncx.NewSignal() // coalesces the bursts of changes during boot
	g.Go(func() error { return watchInterfaces(ctx, changed) })
	g.Go(func() error { return f.fence.Monitor(ctx, recheckInterval, func(fence.AttachEvent) {}) })
	g.Go(func() error {
		defer cancel()
		for {
			select {
			case <-requested:
				return nil
			case <-ctx.Done():
				return nil
			case <-changed: // the fence must learn of each new egress interface
				// Fails if an interface has just vanished, which triggers another pass.
				_ = b.Enforce(f.fence, f.kernel)
			}
		}
	})
	return errors.Join(g.Wait(), f.close())
}

// watchInterfaces signals changed whenever an interface or an address may have changed, until ctx
// is cancelled.
func watchInterfaces(ctx context.Context, changed syncx.Signal) error {
	notify := func() error {
		changed.Notify()
		return nil
	}
	return rtnetlink.Subscriber{
		In:     func(do func() error) error { return do() },
		Groups: []uint{unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR},
		Look:   notify,
		Every:  recheckInterval,
		Hear:   func(syscall.NetlinkMessage) error { return notify() },
	}.Run(ctx)
}
