package api

import (
	"net"
	"os/user"
	"strconv"

	"github.com/quorate/quorate/internal/util/peercred"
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
	cred, err := peercred.Of(conn)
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
