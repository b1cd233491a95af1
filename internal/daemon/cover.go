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
	called := map[int][]string{} // the other names of devices, by which a document may call them
	return n.Kernel.Watch(ctx, func(l kernel.LinkChange) {
		if _, above := n.macs.Below(l.Name); !above { // such a device is up only while it is needed
			ev := core.Link{Name: l.Name, OK: l.Up && l.Carrier && !l.Gone, Gone: l.Gone, MAC: l.MAC.String()}
			n.post(ev)
			for _, name := range called[l.Index] {
				if !slices.Contains(l.AltNames, name) { // perhaps another device gets it
					n.post(core.Link{Name: name, Gone: true})
				}
			}
			called[l.Index] = l.AltNames
			if l.Gone || len(l.AltNames) == 0 {
				delete(called, l.Index)
			}
			ev.MAC = "" // a change of it is news by one name
			for _, ev.Name = range l.AltNames {
				n.post(ev)
			}
		}
		n.gauge.devices.Send()
	}, func(a kernel.AddressGone) {
		if n.shadow != nil { // it belongs to what runs now
			n.shadow.Gone(a.Link, a.Addr)
			return
		}
		if below, above := n.macs.Below(a.Link); above {
			a.Link = below
		}
		n.post(core.AddressGone{Link: a.Link, Addr: a.Addr})
	})
}

// coverEvery is how often the fence checks whether it is still on every device. The kernel reports other changes, but not when
// programs that were attached with tcx are gone.
const coverEvery = 5 * time.Second

// keepCovered keeps the fence on every device. Nothing waits for its goroutine.
func (n *node) keepCovered(ctx context.Context) error {
	if n.fence == nil {
		return nil
	}
	return n.fence.Keep(ctx, coverEvery, n.covered)
}

// covered takes what the fence says about devices. A device without the fence could answer for an address whose lease is over. So
// an error keeps this node from holding anything. The log does not mention devices that come and go with containers.
func (n *node) covered(news fence.News) {
	kind := n.fence.Kind().String()
	if len(news.Attached) > 0 {
		n.Log.Debug("fence attached", "devices", news.Attached, "kind", kind)
	}
	if len(news.Again) > 0 {
		n.Log.Warn("the fence was taken off a device, or another program put before it; it stands first again",
			"devices", news.Again, "kind", kind)
	}
	if news.Err != nil || n.bare != nil {
		n.post(core.Covered{Err: news.Err})
	}
	n.bare = news.Err
}

// coverDevice returns when the fence is on a device.
func (n *node) coverDevice(name string) error {
	if n.fence == nil {
		return nil
	}
	return n.fence.CoverDevice(name)
}
