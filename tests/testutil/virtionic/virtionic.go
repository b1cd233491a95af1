// Package virtionic connects two network namespaces in the way that a virtio NIC connects a virtual
// machine to its hypervisor.
//
// A veth pair passes the kernel's packet buffers unchanged, including their offload metadata, so it
// hides frames that no real NIC could segment or checksum. Here each side is a tap interface with
// offloads, and frames are copied between them with a virtio-net header, as QEMU does.
package virtionic

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// A Namespace runs a function on a thread in a network namespace.
type Namespace func(func() error) error

// A Cable copies frames between two tap interfaces.
type Cable struct {
	a, b    *os.File
	copiers sync.WaitGroup
}

// Connect creates an interface in each namespace and starts copying frames between them. The
// interfaces are down, and exist until Close.
func Connect(a Namespace, aName string, b Namespace, bName string) (*Cable, error) {
	c := &Cable{}
	if err := a(func() (err error) { c.a, err = openTap(aName); return err }); err != nil {
		return nil, err
	}
	if err := b(func() (err error) { c.b, err = openTap(bName); return err }); err != nil {
		return nil, errors.Join(err, c.a.Close())
	}
	c.copiers.Go(func() { copyFrames(c.a, c.b) })
	c.copiers.Go(func() { copyFrames(c.b, c.a) })
	return c, nil
}

// Close removes both interfaces.
func (c *Cable) Close() error {
	defer c.copiers.Wait()
	return errors.Join(c.a.Close(), c.b.Close())
}

func openTap(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, fmt.Errorf("create tap %s: %w", name, err)
	}
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("create tap %s: open /dev/net/tun: %w", name, err)
	}
	if err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err == nil {
		err = unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4|unix.TUN_F_TSO6)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create tap %s: %w", name, err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

func copyFrames(to, from *os.File) {
	frame := make([]byte, 1<<17)
	for {
		n, err := from.Read(frame)
		if err != nil {
			return // the cable is closed
		}
		_, _ = to.Write(frame[:n]) // like a hypervisor, drop what the kernel rejects
	}
}
