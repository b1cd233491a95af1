package peerlink

import "net/netip"

// ForWitness derives the keys that the nodes of a cluster share with a witness, which may serve many clusters. The cluster's own
// keys cannot be computed from them, so whoever steals the witness cannot act as a node of the cluster. The keys depend on the id
// of the witness.
func (ks Keys) ForWitness(id string) (all Keys) {
	for _, k := range ks {
		all = append(all, Key{[KeySize]byte(k.derive("quorate 1 witness "+id, KeySize))})
	}
	return all
}

// A witness is an address that is called with its own credentials and over its own network. Nobody can call this node with these
// credentials.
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

// way returns the connections and the network to use for an address.
func (l *Link) route(to netip.AddrPort) (*connTracker, Network) {
	if w := l.witness.Load(); w != nil && w.addr == to {
		return l.witnessConns, w.network
	}
	return l.conns, l.cfg.Network
}

// Network returns the network that this link uses.
func (l *Link) Network() Network { return l.cfg.Network }
