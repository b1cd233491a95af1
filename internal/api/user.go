package api

import (
	"net"
	"os/user"
	"strconv"

	"golang.org/x/sys/unix"
)

// Root is the user that may do everything.
const Root = "root"

// Trusted reports whether a user is root or the daemon's own user. Others who may use the socket must not get the same rights.
func IsPrivileged(username string) bool {
	if username == Root {
		return true
	}
	self, err := user.Current()
	return err == nil && self.Username == username
}

// A userListener puts the name of the user into the remote address of each connection. A client of a unix socket has no other
// one.
type userListener struct{ *net.UnixListener }

// Accept waits for the next connection.
func (l userListener) Accept() (net.Conn, error) {
	conn, err := l.AcceptUnix()
	if err != nil {
		return nil, err
	}
	return userConn{conn, peerUsername(conn)}, nil
}

type userConn struct {
	*net.UnixConn
	user string
}

// RemoteAddr returns the user.
func (c userConn) RemoteAddr() net.Addr { return &net.UnixAddr{Name: c.user, Net: "unix"} }

// userOn returns the user that opened the connection, as the kernel knows it. That is the name, or the number if there is no
// name.
func peerUsername(conn *net.UnixConn) string {
	cred, err := PeerCredentials(conn)
	if err != nil {
		return "unknown"
	}
	if cred.Uid == 0 {
		return Root
	}
	uid := strconv.FormatUint(uint64(cred.Uid), 10)
	if u, err := user.LookupId(uid); err == nil && u.Username != "" {
		return u.Username
	}
	return "uid " + uid
}

// Peer returns the process at the other end of a connection, and its user.
func PeerCredentials(conn *net.UnixConn) (cred *unix.Ucred, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	if ctrlErr := raw.Control(func(fd uintptr) { cred, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }); ctrlErr != nil {
		return nil, ctrlErr
	}
	return cred, err
}
