package hello

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// EtherType is the EtherType of hello frames. It is the first of the two that IEEE Std 802 reserves
// for local experimental use.
const EtherType = 0x88b5

// The payload of a frame has the following layout, and may be padded with zeros to the minimum
// Ethernet frame size:
//
//	offset  content
//	0       "qH"
//	2       version, 1
//	3       number of node tags at offset 12, at most MaxPeers
//	4       cluster tag
//	8       sender tag
//	12      tags of the nodes recently seen on this LAN, 4 bytes each
//
// An optional trailer follows: the number of unreachable VIPs, at most MaxUnreachableVIPs, and then
// those addresses, 16 bytes each. After that may come the 16-bit length of Hello.Extension, and its
// bytes.
const (
	magic     = "qH"
	version   = 1
	headerLen = 12
	tagLen    = 4
)

// MaxPeers is the maximum number of nodes that a frame can list as recently received from
// (Hello.Hears).
const MaxPeers = 64

// MaxUnreachableVIPs is the maximum number of unreachable VIPs that one frame can report
// (Hello.Silent).
const MaxUnreachableVIPs = 8

// A ShortID identifies a cluster or node by the first four bytes of its random ID.
type ShortID uint32

// TagOf returns the short form of a cluster or node ID: its first four bytes.
func TagOf(id [16]byte) ShortID { return ShortID(binary.BigEndian.Uint32(id[:])) }

// A Hello is the presence message that a node broadcasts on a LAN. Hears lists the nodes from which
// the sender has recently received hellos. Silent lists the VIPs that are unreachable from the
// sender even though it receives hellos from their owners.
type Hello struct {
	Cluster, From ShortID
	Hears         []ShortID
	Silent        []netip.Addr
	// Extension is data that this package does not interpret. It must fit into the frame.
	Extension []byte
}

// ErrMalformed is wrapped by every error that Parse returns.
var ErrMalformed = errors.New("malformed hello")

// Append appends the frame payload for h to b and returns the extended slice. Lists longer than
// MaxPeers or MaxUnreachableVIPs are truncated.
func (h Hello) Append(b []byte) []byte {
	peers := h.Hears[:min(len(h.Hears), MaxPeers)]
	b = append(append(b, magic...), version, byte(len(peers)))
	for _, t := range append([]ShortID{h.Cluster, h.From}, peers...) {
		b = binary.BigEndian.AppendUint32(b, uint32(t))
	}
	unreachable := h.Silent[:min(len(h.Silent), MaxUnreachableVIPs)]
	if len(unreachable) > 0 || len(h.Extension) > 0 {
		b = append(b, byte(len(unreachable)))
		for _, a := range unreachable {
			raw := a.As16()
			b = append(b, raw[:]...)
		}
	}
	if len(h.Extension) > 0 {
		b = binary.BigEndian.AppendUint16(b, uint16(len(h.Extension)))
		b = append(b, h.Extension...)
	}
	return b
}

// SocketFilterPattern returns the bytes that start the payload of every hello frame of a cluster, for use
// in a socket filter. The results first and second are the big-endian 32-bit words at offsets 0 and
// 4. In first, only the bits set in mask are significant.
func SocketFilterPattern(cluster ShortID) (first, mask, second uint32) {
	return uint32(magic[0])<<24 | uint32(magic[1])<<16 | version<<8, 0xffffff00, uint32(cluster)
}

// Parse decodes a frame payload. The result does not reference b.
func Parse(b []byte) (h Hello, err error) {
	switch {
	case len(b) < headerLen:
		return h, fmt.Errorf("%w: %d bytes, want at least %d", ErrMalformed, len(b), headerLen)
	case string(b[:2]) != magic || b[2] != version:
		return h, fmt.Errorf("%w: it begins with %x, want %x%02x", ErrMalformed, b[:3], magic, version)
	case b[3] > MaxPeers || len(b) < headerLen+int(b[3])*tagLen:
		return h, fmt.Errorf("%w: %d nodes in %d bytes, the maximum is %d nodes", ErrMalformed, b[3], len(b), MaxPeers)
	}
	h.Cluster = ShortID(binary.BigEndian.Uint32(b[4:]))
	h.From = ShortID(binary.BigEndian.Uint32(b[8:]))
	for i := range int(b[3]) {
		h.Hears = append(h.Hears, ShortID(binary.BigEndian.Uint32(b[headerLen+i*tagLen:])))
	}
	if rest := b[headerLen+int(b[3])*tagLen:]; len(rest) > 0 {
		for i := range min(int(rest[0]), MaxUnreachableVIPs, (len(rest)-1)/16) {
			h.Silent = append(h.Silent, netip.AddrFrom16([16]byte(rest[1+16*i:])).Unmap())
		}
		h.Extension = parseExtension(rest[min(len(rest), 1+16*int(rest[0])):])
	}
	return h, nil
}

// parseExtension returns a copy of the extension at the start of b, or nil if b is only padding or
// is truncated.
func parseExtension(b []byte) []byte {
	if len(b) < 2 {
		return nil
	}
	size := int(binary.BigEndian.Uint16(b))
	if size == 0 || size > len(b)-2 {
		return nil
	}
	return slices.Clone(b[2 : 2+size])
}
