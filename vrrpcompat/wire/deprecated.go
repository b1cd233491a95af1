package wire

import (
	"net/netip"

	"github.com/quorate/quorate/vrrpcompat"
)

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [Transport.SetPeers].
func (t *Transport) Follow(device string, family vrrpcompat.Family, peers []netip.Addr) {
	t.SetPeers(device, family, peers)
}

// Deprecated: use [EncodeFunc].
type Encode = EncodeFunc

// Deprecated: use [ReasonOwnPacket].
const ReasonOwn = ReasonOwnPacket
