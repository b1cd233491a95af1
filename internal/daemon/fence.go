package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/internal/cluster"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/host/relay"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/arpfilter"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
)

// A bpfFence manages the fence of a node with the setting fence: bpf, from the cleanup at startup
// to the teardown at shutdown.
type bpfFence struct {
	*fence.Fence
	node             *node
	relay            *relay.Relay
	blocklistChanged syncx.Signal
	// wasMember is true if an earlier run stored a blocklist, which shows that this host has been a
	// member.
	wasMember bool
	// attachErr is the error from attaching the fence to the interfaces. After startup only
	// keepAttached accesses it.
	attachErr error
}

// openFence opens this cluster's fence. systemd then waits for as long as attaching at startup and
// detaching at shutdown make progress.
func (n *node) openFence() (*fence.Fence, error) {
	return fence.Open(fence.Options{Tag: n.tag, Progress: newTimeoutExtender(extendTimeout)})
}

func newBPFFence(n *node, f *fence.Fence) *bpfFence {
	return &bpfFence{Fence: f, node: n, relay: relay.New(f, n.kernel, n.tag), blocklistChanged: syncx.NewSignal()}
}

// resume attaches the fence and cleans up after the previous run. VIPs that are still installed and
// that the fence still lets through are passed to the agent in c.InheritedAddrs; it decides whether
// to keep them once it knows their group. All other VIPs in the fence are first blocked, then
// removed from the host, and only then deleted from the fence.
func (f *bpfFence) resume(c *core.Config) (err error) {
	n := f.node
	// Attach the fence now. On an interface without it, nftables blocks all VIPs, including
	// those that the previous run left and that are still being served. Ignore errors: the attempt
	// is repeated below, after the previous run's interfaces are gone.
	_, _ = f.AttachAll()
	if err := f.restoreBlocklist(); err != nil {
		return err
	}
	if c.InheritedAddrs, err = host.FindInheritable(f.Fence, n.kernel, clock.Read()); err != nil {
		return err
	}
	removed, err := host.RemoveStaleState(f.Fence, n.kernel, n.tag, c.InheritedAddrs)
	if err != nil {
		return err
	}
	for _, r := range removed {
		n.log.Warn("removed stale addresses from previous run", "address", r.Prefix, "link", r.Link)
	}
	if c.InitialBlocklist, err = f.Blocklist(); err != nil {
		return err
	}
	// If the fence cannot be attached, the node cannot hold groups but can still vote, so the error
	// does not abort the startup.
	_, f.attachErr = f.AttachAll()
	return nil
}

// fenceCheckInterval is how often to verify that the fence is still attached to every interface.
// The kernel reports other changes, but not the removal of a program attached with tcx. The
// nftables tables are verified equally often.
const fenceCheckInterval = 5 * time.Second

// keepAttached keeps the fence attached to every interface until ctx is cancelled. No other work
// waits for its goroutine.
func (f *bpfFence) keepAttached(ctx context.Context) error {
	return f.Monitor(ctx, fenceCheckInterval, f.onAttachResult)
}

// onAttachResult logs the result of attaching the fence and reports errors to the agent. An
// interface without the fence could serve a VIP after its lease has expired, so an error stops this
// node from holding any group. Attaching to new interfaces, which is frequent with containers, is
// only logged at debug level.
func (f *bpfFence) onAttachResult(result fence.AttachEvent) {
	n := f.node
	kind := f.AttachMode().String()
	if len(result.Attached) > 0 {
		n.log.Debug("fence attached", "devices", result.Attached, "kind", kind)
	}
	if len(result.Again) > 0 {
		n.log.Warn("the fence was detached from an interface, or another program was attached before it; reattached "+
			"it in first position", "devices", result.Again, "kind", kind)
	}
	if result.Err != nil || f.attachErr != nil {
		n.post(core.FenceAttachResult{Err: result.Err})
	}
	f.attachErr = result.Err
}

// describe adds the fence's attachment kind and drop counters to a status.
func (f *bpfFence) describe(s *nodestatus.Status) {
	s.FenceAttached = f.AttachMode().String()
	drops, err := f.Drops()
	if err != nil {
		s.AddProblem(nodestatus.CodeFenceUnreadable, err.Error())
	}
	s.FenceDrops = cluster.StringKeys(drops)
}

// tearDown removes the fence after the agent has stopped. It first removes any addresses that still
// have an entry in the fence, and ends the connections that would keep sending from them. If an
// address cannot be removed, the fence stays attached and keeps blocking it.
func (f *bpfFence) tearDown() {
	err := f.relay.Close()
	if err == nil {
		_, err = f.node.teardownHost(f.Fence)
	}
	if err != nil {
		f.node.log.Error("leaving the fence attached: not all VIPs could be removed", "error", err)
	}
}

// attachNoFence stands in for fence.Fence.Attach on a node without a BPF fence.
func attachNoFence(string) error { return nil }

// cleanUpWithoutFence removes the fence and the interfaces of the previous run, on a node that uses
// no BPF fence in this run.
func (n *node) cleanUpWithoutFence() error {
	fenceErr := n.removeStaleFence()
	return errors.Join(fenceErr, host.RemoveStaleInterfaces(n.kernel, n.tag))
}

// tableRemovalTask returns the task that a node without a BPF fence runs instead of keepAttached.
func (n *node) tableRemovalTask() cluster.Task {
	return cluster.Task{Name: "nftables", Run: func(ctx context.Context) error {
		n.keepTablesRemoved(ctx, fenceCheckInterval)
		return nil
	}}
}

// keepTablesRemoved removes the fence's nftables tables whenever a reload of the host's firewall
// brings back a saved copy, until ctx is cancelled. Such a copy could block the VIPs permanently.
func (n *node) keepTablesRemoved(ctx context.Context, interval time.Duration) {
	filter := arpfilter.New(n.tag)
	err := filter.Remove()
	for range syncx.Ticks(ctx, interval) {
		if err == nil && !filter.Changed() {
			continue
		}
		failedBefore := err != nil
		err = filter.Remove()
		if err != nil && !failedBefore {
			n.log.Warn("failed to remove a saved copy of quorate's nftables tables, which may block VIPs; retrying",
				"error", err)
		}
	}
}

// teardownHost calls host.Teardown and logs any problems. It returns the VIPs that were added to
// the host manually; the fence stays attached to block them.
func (n *node) teardownHost(f *fence.Fence) (manualVIPs []kernel.InterfaceAddress, err error) {
	res, err := host.Teardown(f, n.kernel, n.tag, n.document(), false)
	if res.ConnResetErr != nil {
		n.log.Warn("failed to reset connections to released VIPs; they may stay open (see docs/safety.md)",
			"error", res.ConnResetErr)
	}
	for _, s := range res.ManualVIPs {
		n.log.Error(host.ManualVIPMessage(s))
	}
	return res.ManualVIPs, err
}

// removeStaleFence removes a BPF fence left by a previous run with different settings, because its
// entries would never be renewed.
func (n *node) removeStaleFence() error {
	f, err := n.openFence()
	if err != nil {
		if !errors.Is(err, fence.ErrUnavailable) { // without BPF there can be no stale fence
			n.log.Warn("failed to check for a BPF fence from a previous run", "error", err)
		}
		return arpfilter.New(n.tag).Remove()
	}
	manualVIPs, err := n.teardownHost(f)
	if err == nil && len(manualVIPs) > 0 {
		err = errors.New("with fence: lifetime, nothing would block this host from using it")
	}
	return errors.Join(err, f.Close())
}
