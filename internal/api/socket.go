package api

import (
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/util/loglimit"
	"github.com/quorate/quorate/internal/util/syncx"
)

// socketCheckInterval is how often a socket checks that its file still exists.
const socketCheckInterval = 5 * time.Second

// A socket is a listener that creates its file again if that is deleted. To the command line, a daemon
// without its socket looks dead, although it still serves the VIPs.
type socket struct {
	path, group string
	log         *slog.Logger
	logLimit    loglimit.Limiter

	mu       sync.Mutex
	listener *net.UnixListener
	closed   bool
}

func (s *socket) current() *net.UnixListener {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.listener
}

func (s *socket) Addr() net.Addr { return s.current().Addr() }

func (s *socket) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	return s.listener.Close()
}

// Accept waits for the next connection. It must not be called concurrently.
func (s *socket) Accept() (net.Conn, error) {
	for {
		l := s.current()
		_ = l.SetDeadline(time.Now().Add(syncx.AlignedDelay(socketCheckInterval))) // fails only if l is closed
		conn, err := userListener{l}.Accept()
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return conn, err
		}
		if _, err := os.Lstat(s.path); errors.Is(err, fs.ErrNotExist) {
			s.recreate()
		}
	}
}

func (s *socket) recreate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	l, _, err := listenForGroup(s.path, s.group) // Listen has logged any warning about the group
	if err != nil {
		if s.logLimit.Allow("recreate") {
			s.log.Warn("the socket was deleted, and cannot be created again", "socket", s.path, "error", err)
		}
		return
	}
	s.listener.SetUnlinkOnClose(false) // the file belongs to the new listener
	_ = s.listener.Close()
	s.listener = l
	s.log.Warn("the socket was deleted; created it again", "socket", s.path)
}
