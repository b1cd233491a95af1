package api

import (
	"net"
	"os/user"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// Root is the name of the superuser, who has full access.
const Root = "root"

// IsPrivileged reports whether username is root or the daemon's own user. Other users with access
// to the socket must not be able to gain the privileges of these two.
func IsPrivileged(username string) bool {
	if username == Root {
		return true
	}
	self, err := user.Current()
	return err == nil && self.Username == username
}

// A userListener reports the client's user name as the remote address of each connection. Unix
// socket clients have no other useful address.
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

// RemoteAddr returns an address whose name is the client's user name.
func (c userConn) RemoteAddr() net.Addr { return &net.UnixAddr{Name: c.user, Net: "unix"} }

// peerUsername returns the name of the user who opened conn, according to the kernel. If the user
// has no name, it returns "uid N".
func peerUsername(conn *net.UnixConn) string {
	cred, err := peerCredentials(conn)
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

// ListenerCredentials returns the process and user IDs of the process that listens on a Unix socket.
// It sends no request, so it works even if that process hangs.
func ListenerCredentials(socket string) (*unix.Ucred, error) {
	conn, err := net.DialTimeout("unix", socket, time.Second)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return peerCredentials(conn.(*net.UnixConn))
}

// peerCredentials returns the process and user IDs of the other end of conn (SO_PEERCRED).
func peerCredentials(conn *net.UnixConn) (cred *unix.Ucred, err error) {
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
