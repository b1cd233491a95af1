package peerlink

import "net/netip"

// ForWitness derives the keys that the nodes of a cluster share with the witness that has the given
// ID. The witness may serve many clusters. The cluster's own keys cannot be computed from the
// result, so a compromised witness cannot impersonate a node of the cluster.
func (ks Keys) ForWitness(id string) (all Keys) {
	for _, k := range ks {
		all = append(all, Key{[KeySize]byte(k.derive("quorate 1 witness "+id, KeySize))})
	}
	return all
}

// A witnessRoute is the address of the witness and the network over which it is dialled. The
// witness has separate credentials, which are never accepted on incoming connections.
type witnessRoute struct {
	addr    netip.AddrPort
	network Network
}

// SetWitness sets the address of the witness, and the credentials and the network for calls to it.
func (l *Link) SetWitness(addr netip.AddrPort, c Credentials, n Network) {
	l.witnessConns.setCredentials(c)
	l.witness.Store(&witnessRoute{addr: addr, network: n})
	l.client.http.CloseIdleConnections()
}

// route returns the connection tracker, which holds the credentials, and the network to use for an
// address.
func (l *Link) route(to netip.AddrPort) (*connTracker, Network) {
	if w := l.witness.Load(); w != nil && w.addr == to {
		return l.witnessConns, w.network
	}
	return l.conns, l.cfg.Network
}

// Network returns the network that this link uses.
func (l *Link) Network() Network { return l.cfg.Network }
