package fence

import (
	"crypto/sha256"
	"encoding/binary"
	"net/netip"

	"github.com/cilium/ebpf"
)

// An aliasEntry mirrors struct alias in kept.bpf.h.
type aliasEntry struct {
	Other addrKey
	_     [16]byte // written by the BPF program
}

// aliasOf returns the source address that replaces vip in the packets that its previous owner sends
// to its current owner. Both hosts compute it, so it is part of the wire format.
//
// An alias is in 240.0.0.0/4 (RFC 1112) or 100::/64 (RFC 6666), so a host that receives such a
// packet by mistake does not take it for a packet from the VIP. Its last 16 bits give it the same
// Internet checksum as vip. The IP and TCP checksums thus stay valid, whether the kernel or the NIC
// computes them.
//
//quorate:rule kept-aliased
func aliasOf(vip netip.Addr) netip.Addr {
	original := vip.AsSlice()
	hash := sha256.Sum256(original)
	alias := make([]byte, len(original))
	if vip.Is4() {
		alias[0], alias[1] = 240+hash[0]%15, hash[1] // 255.255.255.255 is the broadcast address
	} else {
		alias[0], alias[8] = 1, 0x71 // byte 8 separates aliases from the results of OfMAC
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

// aliasMapping returns the key and value of vip's entry in the aliases map. The previous owner
// translates the VIP to its alias, and the current owner translates it back.
func aliasMapping(vip addrKey, isPreviousOwner bool) (from, to addrKey) {
	alias := aliasOf(netip.AddrFrom16(vip).Unmap()).As16()
	if isPreviousOwner {
		return vip, alias
	}
	return alias, vip
}

// putAlias enables aliased packets for vip. If that fails, or another VIP has the same alias, no
// probe is acknowledged and the previous owner sends parcels instead.
func (f *Fence) putAlias(vip addrKey, isPreviousOwner bool) {
	from, to := aliasMapping(vip, isPreviousOwner)
	if m := f.maps[aliasesMap]; m != nil { // tests load older programs, which lack this map
		_ = m.Update(from, aliasEntry{Other: to}, ebpf.UpdateNoExist)
	}
}

// deleteAlias undoes putAlias. An entry that stays has no effect without the VIP's relay entry.
func (f *Fence) deleteAlias(vip addrKey, isPreviousOwner bool) {
	from, to := aliasMapping(vip, isPreviousOwner)
	var entry aliasEntry
	if m := f.maps[aliasesMap]; m != nil && m.Lookup(from, &entry) == nil && entry.Other == to {
		_ = m.Delete(from)
	}
}
