package protocol

import (
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
)

// RelayAlias returns the source address that replaces vip in the packets that its previous owner
// sends to its current owner. Both hosts compute the alias, so it is part of the wire format. See
// vipctl/fence/relay.bpf.h for the protocol.
//
// An alias is in 240.0.0.0/4 (RFC 1112) or 100::/64 (RFC 6666), so a host that receives such a
// packet by mistake does not take it for a packet from the VIP. Its last 16 bits give it the same
// Internet checksum as vip. The IP and TCP checksums thus stay valid, whether the kernel or the NIC
// computes them.
//
//quorate:rule relay-from-alias-address
func RelayAlias(vip netip.Addr) netip.Addr {
	original := vip.AsSlice()
	hash := sha256.Sum256(original)
	alias := make([]byte, len(original))
	if vip.Is4() {
		// The first byte stays below 255, because 255.255.255.255 is the broadcast address.
		alias[0] = 240 + hash[0]%15
		alias[1] = hash[1]
	} else {
		// Byte 8 distinguishes aliases from the results of fence.PseudoAddrForMAC.
		alias[0] = 1
		alias[8] = 0x71
		copy(alias[9:14], hash[:])
	}
	adjustment := (wordSum(original) + 0xffff - wordSum(alias)) % 0xffff
	binary.BigEndian.PutUint16(alias[len(alias)-2:], uint16(adjustment))
	result, _ := netip.AddrFromSlice(alias)
	return result
}

// wordSum returns the one's complement sum of the 16-bit words of b, with 0xffff written as 0.
func wordSum(b []byte) (sum uint32) {
	for ; len(b) >= 2; b = b[2:] {
		sum += uint32(binary.BigEndian.Uint16(b))
	}
	return sum % 0xffff
}
