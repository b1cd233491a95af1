package gossip

import (
	"bytes"
	"crypto/cipher"
	"fmt"
	"net/netip"

	"github.com/quorate/quorate/fsm"
)

// A Witness describes a shared witness, a host that votes in many clusters. It does not take part
// in gossip, and has separate keys for each cluster. It exchanges only lease datagrams with the
// nodes, and cannot impersonate any of them.
type Witness struct {
	Address netip.AddrPort
	// Label replaces the cluster name as the unencrypted prefix of every packet. It tells the
	// witness which cluster a packet belongs to.
	Label string
	Keys  [][]byte // see Config.Keys
	// Take receives the witness's lease datagrams, under the same rules as EventSink.Datagram.
	Take func(payload []byte)
}

// A ReturnPathLearner is a PacketConn on a host that other nodes reach through NAT. After each
// received lease datagram, Learn is called with the sender's listening address. The connection can
// then send packets for that address back along the path on which the datagram arrived.
type ReturnPathLearner interface{ Learn(from netip.AddrPort) }

// A witnessPeer is a Witness with its encoded label and its ciphers.
type witnessPeer struct {
	Witness
	label   []byte // the prefix of every packet to and from the witness
	ciphers []cipher.AEAD
}

// SetWitness sets the shared witness. From then on, packets to and from it use its own label and
// keys.
func (g *Gossip) SetWitness(w Witness) error {
	aeads, err := newCiphers(w.Keys)
	if err != nil {
		return fmt.Errorf("configure the witness at %s: %w", w.Address, err)
	}
	if n := len(w.Label); len(aeads) == 0 || n == 0 || n > MaxClusterName {
		return fmt.Errorf("configure the witness at %s: it has %d keys and a label of %d bytes, want 1 to %d",
			w.Address, len(aeads), n, MaxClusterName)
	}
	w.Address = unmap(w.Address)
	g.witness.Store(&witnessPeer{w, append([]byte{labelType, byte(len(w.Label))}, w.Label...), aeads})
	return nil
}

// handleWitnessPacket handles a packet from the shared witness. It reports whether the packet has a
// witness's label, in which case the caller must not process it further.
func (g *Gossip) handleWitnessPacket(from netip.AddrPort, packet []byte) bool {
	w := g.witness.Load()
	// This process is itself the witness, so packets with the witness label need no special
	// handling.
	if g.cfg.Alone {
		return false
	}
	if w == nil { // the packet may come from a witness that this process does not know yet
		label, _ := LabelOf(packet)
		own := g.table.cluster()
		// A witness's packets are labelled with the cluster ID; until that is known, match any ID.
		if own.IsZero() {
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
		// A replaced witness has other keys, and keeps sending until its operator stops it.
		if from == w.Address {
			g.foreign.record(RejectClusterKey, from)
		}
		return true
	}
	message, ok := bytes.CutPrefix(plain, []byte{msgTypeUser})
	k, _, payload, valid := parseEnvelope(message)
	if !ok || !valid || k != kindLease {
		g.foreign.record(RejectMessageType, w.Address)
		return true
	}
	g.sinkMu.RLock()
	defer g.sinkMu.RUnlock()
	if !g.stopped {
		w.Take(payload)
	}
	return true
}

// LabelOf returns the unencrypted label at the start of a packet.
func LabelOf(packet []byte) (label string, ok bool) {
	if len(packet) < 2 || packet[0] != labelType || len(packet) < 2+int(packet[1]) {
		return "", false
	}
	return string(packet[2 : 2+int(packet[1])]), true
}
