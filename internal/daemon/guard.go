package daemon

import (
	"context"
	"net/netip"
	"time"

	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/host/guard"
	"github.com/quorate/quorate/internal/util/syncx"
)

// resumeGuard makes the fence guard what an earlier process has guarded, before the node hears anything of its cluster. After a
// reboot or a clean stop the fence is empty.
func (n *node) restoreBlocklist() error {
	l, err := n.opt.BlocklistStore.ForConfig(n.Config)
	if err != nil {
		n.Log.Warn("cannot read which addresses this host guarded; it learns them from the cluster", "error", err)
	}
	if l.IsEmpty() {
		return nil
	}
	n.wasMember = true
	n.blocklistChanged.Notify()
	return l.Enforce(n.fence, n.Kernel)
}

// A noted fence writes its list down.
type notifyingFence struct {
	agent.Fence
	changed syncx.Signal
}

func (f notifyingFence) SetBlocklist(addrs, serves []netip.Addr) error {
	err := f.Fence.SetBlocklist(addrs, serves)
	f.changed.Notify()
	return err
}

// noteEvery is how often the daemon checks whether the list has changed without the fence's. The document has devices and the
// addresses of speaks_for, and the host's networks can go to other devices.
const blocklistSaveInterval = 10 * time.Second

// noteGuarded writes down what this host has to guard even without a daemon. As long as there is no document, the list of an
// earlier process has more.
func (n *node) persistBlocklist(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.blocklistChanged:
		case <-time.After(syncx.AlignedDelay(blocklistSaveInterval)):
		}
		if n.fence == nil || n.Document().Revision == 0 {
			continue
		}
		err := n.saveBlocklist()
		n.post(core.ProblemChanged{Summary: "cannot write down what this host must not answer for: if it is started anew and its daemon does not run, " +
			"it answers for an address of the cluster that is in its own network settings", Err: err})
	}
}

func (n *node) saveBlocklist() error {
	addrs, err := n.fence.Guarded()
	if err != nil {
		return err
	}
	doc := n.Document()
	devices, err := host.EgressInterfaceNames(n.Kernel, doc, n.Config.Address.Addr())
	if err != nil {
		return err
	}
	return n.opt.BlocklistStore.Write(guard.NewBlocklist(n.Config, doc, addrs, devices))
}
