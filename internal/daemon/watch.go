package daemon

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
)

// watchKernel posts interface changes and address removals to the agent. It does no slow work, so
// that a loss of carrier on a group's interface is not delayed by events for container interfaces.
func (n *node) watchKernel(ctx context.Context) error {
	// Alternative interface names by index; the configuration can refer to them.
	altNames := map[int][]string{}
	return n.Kernel.Watch(ctx, func(l kernel.LinkChange) {
		// Ignore the link state of virtual MAC interfaces, which are down whenever they are not
		// needed.
		if _, above := n.macs.ParentInterface(l.Name); !above {
			ev := core.LinkChanged{Name: l.Name, OK: l.Up && l.Carrier && !l.Gone, Deleted: l.Gone, MAC: l.MAC.String()}
			n.post(ev)
			for _, name := range altNames[l.Index] {
				// If the interface has lost an alternative name, report that name as deleted;
				// another interface may take it.
				if !slices.Contains(l.AltNames, name) {
					n.post(core.LinkChanged{Name: name, Deleted: true})
				}
			}
			altNames[l.Index] = l.AltNames
			if l.Gone || len(l.AltNames) == 0 {
				delete(altNames, l.Index)
			}
			ev.MAC = "" // report a MAC change only under the primary name
			for _, ev.Name = range l.AltNames {
				n.post(ev)
			}
		}
		n.queueMonitor.linksChanged.Notify()
	}, func(a kernel.AddressGone) {
		// In shadow mode quorate only observes, so the address belongs to the other failover
		// software.
		if n.shadow != nil {
			n.shadow.OnAddressRemoved(a.Link, a.Addr)
			return
		}
		if below, above := n.macs.ParentInterface(a.Link); above {
			a.Link = below
		}
		n.post(core.AddressRemoved{Link: a.Link, Addr: a.Addr})
	})
}

// fenceCheckInterval is how often to verify that the fence's BPF programs are still attached to
// every interface. The kernel reports other changes, but not the removal of a program attached with
// tcx.
const fenceCheckInterval = 5 * time.Second

// keepFenceAttached keeps the fence's BPF programs attached to every interface until ctx is
// cancelled. No other work waits for its goroutine.
func (n *node) keepFenceAttached(ctx context.Context) error {
	if n.fence == nil {
		return nil
	}
	return n.fence.Monitor(ctx, fenceCheckInterval, n.onFenceAttachResult)
}

// onFenceAttachResult logs the result of attaching the fence's BPF programs and reports errors to
// the agent. An interface without them could serve a VIP after its lease has expired, so an error
// stops this node from holding any group. Attaching to new interfaces, which is frequent with
// containers, is only logged at debug level.
func (n *node) onFenceAttachResult(result fence.AttachEvent) {
	kind := n.fence.Kind().String()
	if len(result.Attached) > 0 {
		n.Log.Debug("fence attached", "devices", result.Attached, "kind", kind)
	}
	if len(result.Again) > 0 {
		n.Log.Warn("the fence was detached from an interface, or another program was attached before it; reattached "+
			"it in first position",
			"devices", result.Again, "kind", kind)
	}
	if result.Err != nil || n.attachErr != nil {
		n.post(core.FenceAttachResult{Err: result.Err})
	}
	n.attachErr = result.Err
}

// attachFence attaches the fence's BPF programs to the named interface and returns once that is
// done. It does nothing if the node does not use them.
func (n *node) attachFence(name string) error {
	if n.fence == nil {
		return nil
	}
	return n.fence.Attach(name)
}
