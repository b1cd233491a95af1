package daemon

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
)

// watchKernel tells the agent about devices and about addresses that go. It does nothing that takes long. If the cable of a group
// comes out, that news must not wait for the devices of containers.
func (n *node) watchKernel(ctx context.Context) error {
	altNames := map[int][]string{} // the other names of devices, by which a document may call them
	return n.Kernel.Watch(ctx, func(l kernel.LinkChange) {
		if _, above := n.macs.ParentInterface(l.Name); !above { // such a device is up only while it is needed
			ev := core.LinkChanged{Name: l.Name, OK: l.Up && l.Carrier && !l.Gone, Deleted: l.Gone, MAC: l.MAC.String()}
			n.post(ev)
			for _, name := range altNames[l.Index] {
				if !slices.Contains(l.AltNames, name) { // perhaps another device gets it
					n.post(core.LinkChanged{Name: name, Deleted: true})
				}
			}
			altNames[l.Index] = l.AltNames
			if l.Gone || len(l.AltNames) == 0 {
				delete(altNames, l.Index)
			}
			ev.MAC = "" // a change of it is news by one name
			for _, ev.Name = range l.AltNames {
				n.post(ev)
			}
		}
		n.queueMonitor.linksChanged.Notify()
	}, func(a kernel.AddressGone) {
		if n.shadow != nil { // it belongs to what runs now
			n.shadow.OnAddressRemoved(a.Link, a.Addr)
			return
		}
		if below, above := n.macs.ParentInterface(a.Link); above {
			a.Link = below
		}
		n.post(core.AddressRemoved{Link: a.Link, Addr: a.Addr})
	})
}

// coverEvery is how often the fence checks whether it is still on every device. The kernel reports other changes, but not when
// programs that were attached with tcx are gone.
const fenceCheckInterval = 5 * time.Second

// keepCovered keeps the fence on every device. Nothing waits for its goroutine.
func (n *node) keepFenceAttached(ctx context.Context) error {
	if n.fence == nil {
		return nil
	}
	return n.fence.Keep(ctx, fenceCheckInterval, n.onFenceAttachResult)
}

// covered takes what the fence says about devices. A device without the fence could answer for an address whose lease is over. So
// an error keeps this node from holding anything. The log does not mention devices that come and go with containers.
func (n *node) onFenceAttachResult(result fence.News) {
	kind := n.fence.Kind().String()
	if len(result.Attached) > 0 {
		n.Log.Debug("fence attached", "devices", result.Attached, "kind", kind)
	}
	if len(result.Again) > 0 {
		n.Log.Warn("the fence was taken off a device, or another program put before it; it stands first again",
			"devices", result.Again, "kind", kind)
	}
	if result.Err != nil || n.attachErr != nil {
		n.post(core.FenceAttachResult{Err: result.Err})
	}
	n.attachErr = result.Err
}

// coverDevice returns when the fence is on a device.
func (n *node) attachFence(name string) error {
	if n.fence == nil {
		return nil
	}
	return n.fence.CoverDevice(name)
}
