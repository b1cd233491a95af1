package offload

import (
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// flagLRO is ETH_FLAG_LRO of linux/ethtool.h, which ethtool shows as large-receive-offload.
const flagLRO = 1 << 15

// An ethtoolSocket queries the interfaces of the network namespace in which it was opened. The
// queries need no privileges.
type ethtoolSocket struct{ fd int }

func openEthtool() (ethtoolSocket, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return ethtoolSocket{}, fmt.Errorf("open a socket for ethtool queries: %w", err)
	}
	return ethtoolSocket{fd}, nil
}

func (s ethtoolSocket) close() { _ = unix.Close(s.fd) }

// readLRO asks for the driver only if LRO is enabled, because some drivers query their firmware for
// the reply.
func (s ethtoolSocket) readLRO(nic string) (lroState, error) {
	flags, err := s.flags(nic)
	if err != nil || flags&flagLRO == 0 {
		return lroState{}, err
	}
	driver, err := s.driver(nic)
	return lroState{enabled: true, driver: driver}, err
}

// driver returns the name of an interface's driver, or "" if the driver does not report it.
func (s ethtoolSocket) driver(name string) (string, error) {
	info, err := unix.IoctlGetEthtoolDrvinfo(s.fd, name)
	if errors.Is(err, unix.EOPNOTSUPP) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return unix.ByteSliceToString(info.Driver[:]), nil
}

// flags returns the ETH_FLAG bits of an interface's active features. Package unix has no wrapper
// for ETHTOOL_GFLAGS.
func (s ethtoolSocket) flags(name string) (uint32, error) {
	// These are struct ethtool_value and struct ifreq. The padding covers the rest of its union.
	type ethtoolValue struct{ cmd, data uint32 }
	request := struct {
		name  [unix.IFNAMSIZ]byte
		value *ethtoolValue
		_     [16]byte
	}{value: &ethtoolValue{cmd: unix.ETHTOOL_GFLAGS}}
	copy(request.name[:], name)
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(s.fd), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&request)))
	if errno != 0 {
		return 0, errno
	}
	return request.value.data, nil
}
