package gossip

import (
	"bytes"
	"crypto/cipher"
	"fmt"
	"net/netip"

	"github.com/quorate/quorate/fsm"
)

// A Witness is a host that votes in many clusters. It does not take part in gossip, and it shares separate keys with each
// cluster. So it exchanges only leases with the nodes, and nothing that it sends can pass for a message of another node.
type Witness struct {
	Address netip.AddrPort
	// Label is the unencrypted beginning of every packet, in place of the cluster's name. It tells the witness which cluster a
	// packet belongs to.
	Label string
	Keys  [][]byte // see Config.Keys
	// Take receives the leases of the witness, in the same way as Sink.Datagram.
	Take func(payload []byte)
}

// A Learner is a PacketConn on a host that others reach through address translation. After each packet, Learn receives the
// address on which the sender listens. Packets to that address can then take the way on which the packet came.
type Learner interface{ Learn(from netip.AddrPort) }

// An outsider is a Witness with everything that its packets need.
type witnessPeer struct {
	Witness
	label   []byte // precedes each packet
	ciphers []cipher.AEAD
}

// SetWitness sets the witness. Packets to and from it use its own keys from now on.
func (g *Gossip) SetWitness(w Witness) error {
	aeads, err := newCiphers(w.Keys)
	if err != nil {
		return fmt.Errorf("speak with the witness at %s: %w", w.Address, err)
	}
	if n := len(w.Label); len(aeads) == 0 || n == 0 || n > MaxClusterName {
		return fmt.Errorf("speak with the witness at %s: it has %d keys, and a label of %d bytes, want 1 to %d", w.Address, len(aeads), n, MaxClusterName)
	}
	w.Address = unmap(w.Address)
	g.witness.Store(&witnessPeer{w, append([]byte{labelType, byte(len(w.Label))}, w.Label...), aeads})
	return nil
}

// takeWitness handles a packet of the witness, and reports whether the packet has the label of a witness.
func (g *Gossip) handleWitnessPacket(packet []byte) bool {
	w := g.witness.Load()
	if g.cfg.Alone { // this is the witness, and its cluster has that label
		return false
	}
	if w == nil { // the packet may come from a witness that this process does not know yet
		label, _ := LabelOf(packet)
		own := g.table.cluster()
		if own.IsZero() { // nor does it know its cluster yet
			_, err := fsm.ParseInstanceID(label)
			return err == nil
		}
		return label == own.String()
	}
	packet, ours := bytes.CutPrefix(packet, w.label)
	if !ours {
		return false
	}
	plain := unseal(nil, packet, w.Label, w.ciphers)
	if plain == nil {
		g.foreign.record(ForeignKey, w.Address)
		return true
	}
	message, ok := bytes.CutPrefix(plain, []byte{msgTypeUser})
	k, _, payload, valid := parseEnvelope(message)
	if !ok || !valid || k != kindLease {
		g.foreign.record(ForeignKind, w.Address)
		return true
	}
	g.sinkMu.RLock()
	defer g.sinkMu.RUnlock()
	if !g.stopped {
		w.Take(payload)
	}
	return true
}

// LabelOf returns the unencrypted label at the beginning of a packet.
func LabelOf(packet []byte) (label string, ok bool) {
	if len(packet) < 2 || packet[0] != labelType || len(packet) < 2+int(packet[1]) {
		return "", false
	}
	return string(packet[2 : 2+int(packet[1])]), true
}
