package hello

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
)

// EtherType is the first of the two that IEEE Std 802 leaves to private use on a LAN.
const EtherType = 0x88b5

// The payload of a frame, to which zeros may be added up to the shortest frame of Ethernet:
//
//	0  "qH"
//	2  version, 1
//	3  how many nodes are named at the end, at most MaxHears
//	4  cluster
//	8  sender
//	12 nodes that the sender has heard on this LAN lately, 4 bytes each
//
// What may follow is ignored by earlier versions: how many addresses are silent, at most MaxSilent, and these, 16 bytes each.
const (
	magic     = "qH"
	version   = 1
	headerLen = 12
	tagLen    = 4
)

// MaxHears is how many nodes a frame names at most.
const MaxHears = 64

// MaxSilent is how many silent addresses a frame names at most.
const MaxSilent = 8

// A Tag identifies a cluster or a node by the first bytes of its id, which is random.
type Tag uint32

// TagOf is the tag of an id.
func TagOf(id [16]byte) Tag { return Tag(binary.BigEndian.Uint32(id[:])) }

// A Hello is what a node says on a LAN: that it is there, which other nodes it hears, and which virtual addresses do not answer it although
// it hears their owners.
type Hello struct {
	Cluster, From Tag
	Hears         []Tag
	Silent        []netip.Addr
}

// ErrMalformed is wrapped by every error of Parse.
var ErrMalformed = errors.New("malformed hello")

// Append appends the payload of a frame.
func (h Hello) Append(b []byte) []byte {
	hears := h.Hears[:min(len(h.Hears), MaxHears)]
	b = append(append(b, magic...), version, byte(len(hears)))
	for _, t := range append([]Tag{h.Cluster, h.From}, hears...) {
		b = binary.BigEndian.AppendUint32(b, uint32(t))
	}
	if silent := h.Silent[:min(len(h.Silent), MaxSilent)]; len(silent) > 0 {
		b = append(b, byte(len(silent)))
		for _, a := range silent {
			raw := a.As16()
			b = append(b, raw[:]...)
		}
	}
	return b
}

// Head returns the beginning of the payload in every frame of a cluster, as the 32-bit words at 0 and 4. Only the bits
// in mask count for the first one.
func Head(cluster Tag) (first, mask, second uint32) {
	return uint32(magic[0])<<24 | uint32(magic[1])<<16 | version<<8, 0xffffff00, uint32(cluster)
}

// Parse reads a payload. The result shares nothing with b.
func Parse(b []byte) (h Hello, err error) {
	switch {
	case len(b) < headerLen:
		return h, fmt.Errorf("%w: %d bytes, want %d at least", ErrMalformed, len(b), headerLen)
	case string(b[:2]) != magic || b[2] != version:
		return h, fmt.Errorf("%w: it begins with %x, want %x%02x", ErrMalformed, b[:3], magic, version)
	case b[3] > MaxHears || len(b) < headerLen+int(b[3])*tagLen:
		return h, fmt.Errorf("%w: %d nodes in %d bytes, want %d nodes at most", ErrMalformed, b[3], len(b), MaxHears)
	}
	h.Cluster, h.From = Tag(binary.BigEndian.Uint32(b[4:])), Tag(binary.BigEndian.Uint32(b[8:]))
	for i := range int(b[3]) {
		h.Hears = append(h.Hears, Tag(binary.BigEndian.Uint32(b[headerLen+i*tagLen:])))
	}
	if rest := b[headerLen+int(b[3])*tagLen:]; len(rest) > 0 {
		for i := range min(int(rest[0]), MaxSilent, (len(rest)-1)/16) {
			h.Silent = append(h.Silent, netip.AddrFrom16([16]byte(rest[1+16*i:])).Unmap())
		}
	}
	return h, nil
}
