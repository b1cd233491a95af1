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

// Enforce makes the fence drop what this host sends from the addresses of the list. Addresses that the fence guards already
// remain guarded, and their deadlines stay as they are.
func (l Blocklist) Enforce(f *fence.Fence, k *kernel.Kernel) error {
	addrs, devices := slices.Clone(l.Addresses), slices.Clone(l.Interfaces)
	manual, err := k.Foreign(func(a netip.Addr) bool { return slices.Contains(l.Addresses, a) || slices.Contains(l.SpeaksFor, a) })
	if err != nil {
		return err
	}
	for _, s := range manual { // includes those of SpeaksFor for which this host answers
		addrs, devices = append(addrs, s.Prefix.Addr()), append(devices, s.Link)
	}
	if err := host.SetEgressInterfaces(f, k, addrs, devices); err != nil {
		return err
	}
	current, err := f.Guarded()
	if err != nil {
		return err
	}
	if err := f.Guard(slices.Concat(current, addrs)); err != nil {
		return err
	}
	if err := l.allowRealServer(f, k); err != nil {
		return err
	}
	_ = f.GuardNewDevices() // the daemon and quorate doctor report a kernel that cannot do this
	return nil
}

// serve allows a real server behind a load balancer to send from the addresses on its loopback device.
func (l Blocklist) allowRealServer(f *fence.Fence, k *kernel.Kernel) error {
	v, err := k.Look()
	if err != nil {
		return err
	}
	lo, err := host.InspectLoopback(k, v)
	if err != nil {
		return err
	}
	return f.Serve(slices.DeleteFunc(lo.Addrs, func(a netip.Addr) bool { return !slices.Contains(l.Addresses, a) || !inherit.IsRealServerSetup(a, lo) }))
}

// A post is the fence of a host without a running daemon.
type offlineFence struct {
	fence     *fence.Fence
	kernel    *kernel.Kernel
	attachErr error // names the devices on which there is no fence
}

// open puts the fence on every device and guards the list.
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
	p.kernel.LinkLocalOn(func() map[netip.Addr][]string { return l.LinkLocal }, func(device int) bool { return p.fence.Greeted(device) })
	if p.fence, err = fence.Open(fence.Options{Tag: host.FenceTag(l.Cluster)}); err != nil {
		return p, err
	}
	_, p.attachErr = p.fence.Cover()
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

// Alone puts up the fence on a host whose daemon does not run, and reports whether it had to. It does nothing if there is nothing
// to guard or if another process guards it already.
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

// withoutFence does what is possible if the fence could not be opened. Its error says what the host may still do wrong.
func handleOpenError(l Blocklist, err error) error {
	switch {
	case errors.Is(err, ebpf.ErrMapIncompatible):
		return nil // the fence of another version is there and guards
	case errors.Is(err, fence.ErrUnavailable) && blockARP(l) == nil:
		return errors.New("without the fence this host is kept from answering ARP for the cluster's addresses, and from nothing else")
	}
	return fmt.Errorf("nothing keeps this host from answering for addresses of the cluster that stand on it: %w", err)
}

// silentByARP does what a process without BPF can do. See package arpfilter.
func blockARP(l Blocklist) error {
	return arpfilter.New(host.FenceTag(l.Cluster)).Set(slices.Concat(l.Addresses, l.SpeaksFor), nil)
}

// lookEvery is how often all devices are checked, even without news from the kernel.
const recheckInterval = 5 * time.Second

// Until guards the list from the start of the host to the start of its daemon. Unlike Alone, it also covers devices and addresses
// that appear in that time. It returns when the daemon wants the fence or ctx ends, and leaves the fence in place. It calls ready
// when everything that exists is guarded.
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
	changed := syncx.NewSignal() // while a host starts, many changes come at once, and they are handled together
	g.Go(func() error { return watchInterfaces(ctx, changed) })
	g.Go(func() error { return p.fence.Keep(ctx, recheckInterval, func(fence.News) {}) })
	g.Go(func() error {
		defer cancel()
		for {
			select {
			case <-requested:
				return nil
			case <-ctx.Done():
				return nil
			case <-changed: // the fence has to know each new device by which the host speaks to others
				_ = l.Enforce(p.fence, p.kernel) // it fails if a device has just disappeared, and then there is more news
			}
		}
	})
	return errors.Join(g.Wait(), p.close())
}

// followDevices signals when a device or an address may have changed, until ctx ends.
func watchInterfaces(ctx context.Context, changed syncx.Signal) error {
	notify := func() error {
		changed.Notify()
		return nil
	}
	return rtnetlink.Follower{
		In:     func(do func() error) error { return do() },
		Groups: []uint{unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR},
		Look:   notify, Every: recheckInterval, Hear: func(syscall.NetlinkMessage) error { return notify() },
	}.Run(ctx)
}
