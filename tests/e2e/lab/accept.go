package lab

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// A Service stands in for the service that a health check tests. It accepts and closes connections.
type Service struct{ listener *net.TCPListener }

// AcceptTCP starts a Service at an IPv4 address of the host.
func (h *Host) AcceptTCP(address string) (*Service, error) {
	var l net.Listener
	err := h.Do(func() (err error) {
		l, err = net.Listen("tcp4", address)
		return err
	})
	if err != nil {
		return nil, err
	}
	go acceptAndClose(l)
	return &Service{l.(*net.TCPListener)}, nil
}

// Close stops the service and frees its port. Closing the listener is not enough, because a child
// process of a parallel test holds a copy of every descriptor between fork and exec.
func (s *Service) Close() error {
	raw, err := s.listener.SyscallConn()
	if err != nil {
		return err
	}
	var shutdownErr error
	err = raw.Control(func(fd uintptr) { shutdownErr = unix.Shutdown(int(fd), unix.SHUT_RD) })
	return errors.Join(err, shutdownErr, s.listener.Close())
}

func acceptAndClose(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		_ = conn.Close()
	}
}
