package paths

import (
	"errors"
	"net"
	"net/netip"

	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/internal/paths/pathstate"
	"github.com/quorate/quorate/internal/util/syncx"
)

// Sockets opens the sockets of a node. The addresses need not be assigned to the host yet.
type Sockets interface {
	TCP(source netip.Addr) peerlink.Network
	ListenUDP(at netip.AddrPort) (gossip.PacketConn, error)
}

// HostSockets implements Sockets with the network stack of this host.
type HostSockets struct{}

// TCP implements Sockets.
func (HostSockets) TCP(source netip.Addr) peerlink.Network {
	return peerlink.HostNetworkFreeBind(source)
}

// ListenUDP implements Sockets.
func (HostSockets) ListenUDP(at netip.AddrPort) (gossip.PacketConn, error) {
	return gossip.ListenUDPFreeBind(at)
}

var errNoSecondPath = errors.New("there is no second path to the node")

// A binding holds the sockets on this node's second address. Each network has its own sockets, so
// that a dead network cannot fill the send buffer of the other, and strict rp_filter works.
type binding struct {
	address  netip.AddrPort
	network  peerlink.Network
	listener net.Listener
	packets  gossip.PacketConn
}

func (b binding) close() error {
	if !b.address.IsValid() {
		return nil
	}
	return errors.Join(b.listener.Close(), b.packets.Close())
}

// Bind opens the cluster port on this node's second address. After a success it must not be called
// again.
func (t *Transport) Bind(addr netip.Addr) (err error) {
	b := binding{
		address: netip.AddrPortFrom(addr, t.cfg.Address.Port()),
		network: t.cfg.Sockets.TCP(addr),
	}
	if b.listener, err = b.network.Listen(b.address); err != nil {
		return err
	}
	if b.packets, err = t.cfg.Sockets.ListenUDP(b.address); err != nil {
		return errors.Join(err, b.listener.Close())
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if syncx.IsClosed(t.closed) {
		return errors.Join(net.ErrClosed, b.close())
	}
	go t.acceptLoop(b.listener, pathstate.Second, t.closed)
	t.second = b
	close(t.bound)
	return nil
}

// Close closes the ports on the second network. Further calls have no effect.
func (t *Transport) Close() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if syncx.IsClosed(t.closed) {
		return nil
	}
	close(t.closed)
	return t.second.close()
}

func (t *Transport) currentBinding() binding {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.second
}

// Addr returns this node's address on a path. The second address is invalid until Bind succeeds.
func (t *Transport) Addr(path pathstate.Path) netip.AddrPort {
	if path == pathstate.First {
		return t.cfg.Address
	}
	return t.currentBinding().address
}

// SecondPackets returns the UDP port on the second network, in the form that gossip.SecondNetwork
// requires. Closing the port closes the Transport.
func (t *Transport) SecondPackets() gossip.PacketConn { return secondPackets{t} }

type secondPackets struct{ *Transport }

// WriteToUDPAddrPort sends a packet to the second address of the peer with the given node address.
func (t secondPackets) WriteToUDPAddrPort(packet []byte, node netip.AddrPort) (int, error) {
	t.mu.Lock()
	p := t.peerLocked(node)
	b := t.second
	t.mu.Unlock()
	if p == nil {
		return 0, errNoSecondPath
	}
	return b.packets.WriteToUDPAddrPort(packet, p.Second)
}

// ReadFromUDPAddrPort waits for a packet from the second address of a peer, and returns the node
// address of that peer. Packets from other addresses are dropped.
func (t secondPackets) ReadFromUDPAddrPort(packet []byte) (int, netip.AddrPort, error) {
	select {
	case <-t.bound:
	case <-t.closed:
		return 0, netip.AddrPort{}, net.ErrClosed
	}
	for {
		n, from, err := t.currentBinding().packets.ReadFromUDPAddrPort(packet)
		if err != nil {
			return 0, netip.AddrPort{}, err
		}
		if p := t.peerWithSecondAddress(from); p != nil {
			return n, p.Address, nil
		}
	}
}

func (t *Transport) peerWithSecondAddress(addr netip.AddrPort) *peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.bySecond[addr]
}
