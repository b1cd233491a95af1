package vmac

import (
	"sync"

	"github.com/quorate/quorate/vipctl/internal/moved"
	"github.com/quorate/quorate/vipctl/kernel"
)

func init() {
	var all sync.Map // one *Devices per Kernel, so that its changes are serialized
	moved.DevicesOf = func(k any) moved.Devices {
		ds, _ := all.LoadOrStore(k, Of(k.(*kernel.Kernel)))
		return movedDevices{ds.(*Devices)}
	}
}

// movedDevices adapts Devices to the deprecated methods of kernel.Kernel, for programs written
// against commit 8e083f1.
type movedDevices struct{ *Devices }

func (m movedDevices) Ensure(d moved.Device) (any, error) { return m.Devices.Ensure(Device(d)) }
func (m movedDevices) Raise(d moved.Device) error         { return m.Devices.SetUp(Device(d)) }
func (m movedDevices) Lower(d moved.Device) error         { return m.Devices.SetDown(Device(d)) }
func (m movedDevices) Remove(d moved.Device) error        { return m.Devices.Remove(Device(d)) }

func (m movedDevices) List(tag string) (out []moved.Device, err error) {
	found, err := m.Devices.List(tag)
	for _, d := range found {
		out = append(out, moved.Device(d))
	}
	return out, err
}
