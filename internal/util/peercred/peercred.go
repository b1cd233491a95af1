// Package peercred identifies the process at the other end of a Unix socket.
package peercred

import (
	"net"

	"golang.org/x/sys/unix"
)

// Of returns the process and user IDs of the other end of conn (SO_PEERCRED).
func Of(conn *net.UnixConn) (cred *unix.Ucred, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	if ctrlErr := raw.Control(func(fd uintptr) {
		cred, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	}); ctrlErr != nil {
		return nil, ctrlErr
	}
	return cred, err
}
