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

// Enforce makes the BPF packet filter f drop traffic that this host sends from the VIPs in l.
// Addresses that f already blocks stay blocked, and existing lease deadlines are not changed.
func (l Blocklist) Enforce(f *fence.Fence, k *kernel.Kernel) error {
	addrs := slices.Clone(l.Addresses)
	manual, err := k.UnmanagedAddresses(func(a netip.Addr) bool {
		return slices.Contains(l.Addresses, a) || slices.Contains(l.SpeaksFor, a)
	})
	if err != nil {
		return err
	}
	// Block every VIP in l that an operator or another program has added to this host. That
	// includes the VIPs that the host is otherwise allowed to send from without a lease
	// (SpeaksFor), because it would now answer ARP for them.
	for _, s := range manual {
		addrs = append(addrs, s.Prefix.Addr())
	}
	if err := host.SetEgressInterfaces(f, k, addrs, l.Interfaces); err != nil {
		return err
	}
	current, err := f.Blocklist()
	if err != nil {
		return err
	}
	if err := f.SetBlocklist(slices.Concat(current, addrs)); err != nil {
		return err
	}
	if err := l.allowRealServer(f, k); err != nil {
		return err
	}
	// Fails if the kernel lacks support, which the daemon and quorate doctor report.
	_ = f.UpdateARPFilter()
	return nil
}

// allowRealServer lets a backend (real server) behind a load balancer send from the VIPs on its
// loopback interface, which l would otherwise block.
func (l Blocklist) allowRealServer(f *fence.Fence, k *kernel.Kernel) error {
	v, err := k.Snapshot()
	if err != nil {
		return err
	}
	lo, err := host.InspectLoopback(k, v)
	if err != nil {
		return err
	}
	return f.SetRealServerVIPs(slices.DeleteFunc(lo.Addrs, func(a netip.Addr) bool {
		return !slices.Contains(l.Addresses, a) || !inherit.IsRealServerSetup(a, lo)
	}))
}

// An offlineFence is the BPF packet filter that blocks the VIPs on a host whose daemon is not
// running.
type offlineFence struct {
	fence     *fence.Fence
	kernel    *kernel.Kernel
	attachErr error // names the interfaces to which the BPF packet filter could not be attached
}

// openOfflineFence attaches the fence's BPF programs to every interface and makes them block the
// addresses in l.
func openOfflineFence(l Blocklist) (p *offlineFence, err error) {
	p = &offlineFence{}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.close())
		}
	}()
	if p.kernel, err = kernel.Open(); err != nil {
		return p, err
	}
	p.kernel.SetLinkLocalScope(func() map[netip.Addr][]string { return l.LinkLocal }, func(device int) bool {
		return p.fence.HelloSeen(device)
	})
	if p.fence, err = fence.Open(fence.Options{Tag: host.FenceTag(l.Cluster)}); err != nil {
		return p, err
	}
	_, p.attachErr = p.fence.AttachAll()
	return p, l.Enforce(p.fence, p.kernel)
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

// EnforceOnce attaches the BPF packet filter that enforces leases and makes it block the addresses
// in l, on a host whose daemon is not running. It reports whether it tried to do so. It does
// nothing if l is empty or another process holds the filter's lock.
func EnforceOnce(l Blocklist) (attempted bool, err error) {
	if l.IsEmpty() {
		return false, nil
	}
	unlock, err := host.LockFence(l.Cluster)
	if errors.Is(err, host.ErrFenceLocked) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer unlock()
	p, err := openOfflineFence(l)
	if err != nil {
		return true, handleOpenError(l, err)
	}
	return true, errors.Join(p.attachErr, p.close())
}

// handleOpenError handles a failure to set up the BPF packet filter that enforces leases, and falls
// back to an ARP filter if BPF is unavailable. The returned error describes which protection the
// host lacks.
func handleOpenError(l Blocklist, err error) error {
	switch {
	case errors.Is(err, ebpf.ErrMapIncompatible):
		// The BPF programs of another quorate version are attached and still block the VIPs.
		return nil
	case errors.Is(err, fence.ErrUnavailable) && blockARP(l) == nil:
		return errors.New("the BPF fence is unavailable: only ARP replies for the cluster's VIPs are blocked on this host")
	}
	return fmt.Errorf("nothing blocks this host from using cluster VIPs that are configured on it: %w", err)
}

// blockARP stops the host from answering ARP for the addresses in l, which is all that a process
// without BPF can do. See package arpfilter.
func blockARP(l Blocklist) error {
	return arpfilter.New(host.FenceTag(l.Cluster)).Set(slices.Concat(l.Addresses, l.SpeaksFor), nil)
}

// recheckInterval is how often all interfaces are checked even without a notification from the
// kernel.
const recheckInterval = 5 * time.Second

// EnforceUntilDaemonStarts blocks the addresses in l from boot until the daemon starts. Unlike
// EnforceOnce, it also covers interfaces and addresses that appear in the meantime. It calls ready
// once all existing ones are covered. It returns when the daemon requests the fence lock or ctx is
// cancelled, and leaves the fence's BPF programs attached.
func EnforceUntilDaemonStarts(ctx context.Context, l Blocklist, ready func()) error {
	if l.IsEmpty() {
		return nil
	}
	requested, unlock, err := host.LockUntilRequested(l.Cluster)
	if errors.Is(err, host.ErrFenceLocked) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unlock()
	p, err := openOfflineFence(l)
	if err != nil {
		return handleOpenError(l, err)
	}
	ready()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	changed := syncx.NewSignal() // coalesces the bursts of changes during boot
	g.Go(func() error { return watchInterfaces(ctx, changed) })
	g.Go(func() error { return p.fence.Monitor(ctx, recheckInterval, func(fence.AttachEvent) {}) })
	g.Go(func() error {
		defer cancel()
		for {
			select {
			case <-requested:
				return nil
			case <-ctx.Done():
				return nil
			case <-changed: // the packet filter must learn of each new egress interface
				// Fails if an interface has just vanished, which triggers another pass.
				_ = l.Enforce(p.fence, p.kernel)
			}
		}
	})
	return errors.Join(g.Wait(), p.close())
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
