package lab

import "net"

// AcceptTCP accepts and closes connections at an IPv4 address of the host until the listener is closed.
// It stands in for the service that a health check tests.
func (h *Host) AcceptTCP(address string) (l net.Listener, err error) {
	err = h.Do(func() (err error) {
		l, err = net.Listen("tcp4", address)
		return err
	})
	if err == nil {
		go acceptAndClose(l)
	}
	return l, err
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
