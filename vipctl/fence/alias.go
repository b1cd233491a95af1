package fence

import (
	"net/netip"

	"github.com/cilium/ebpf"

	"github.com/quorate/quorate/internal/protocol"
)

// An aliasEntry mirrors struct alias_entry in relay.bpf.h.
type aliasEntry struct {
	Translated addrKey
	// The BPF program writes the remaining fields.
	AckedUntil uint64
	AckedBy    [6]byte
	_          uint16
}

// aliasMapping returns the key and value of vip's entry in the aliases map. The previous owner
// translates the VIP to its alias, and the current owner translates it back.
func aliasMapping(vip addrKey, isPreviousOwner bool) (from, to addrKey) {
	alias := protocol.RelayAlias(netip.AddrFrom16(vip).Unmap()).As16()
	if isPreviousOwner {
		return vip, alias
	}
	return alias, vip
}

// putAlias enables aliased packets for vip. If that fails, or another VIP has the same alias, no
// probe is acknowledged and the previous owner sends parcels instead.
func (f *Fence) putAlias(vip addrKey, isPreviousOwner bool) {
	from, to := aliasMapping(vip, isPreviousOwner)
	_ = f.maps[aliasesMap].Update(from, aliasEntry{Translated: to}, ebpf.UpdateNoExist)
}

// deleteAlias undoes putAlias. An entry that stays has no effect without the VIP's relay entry.
func (f *Fence) deleteAlias(vip addrKey, isPreviousOwner bool) {
	from, to := aliasMapping(vip, isPreviousOwner)
	var entry aliasEntry
	if m := f.maps[aliasesMap]; m.Lookup(from, &entry) == nil && entry.Translated == to {
		_ = m.Delete(from)
	}
}
