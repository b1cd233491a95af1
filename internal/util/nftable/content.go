package nftable

import (
	"maps"
	"math"
	"reflect"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// A Content is everything that a table contains.
//
// A ruleset that was saved under one release can be loaded on top of the tables of another, and
// the kernel rejects the whole ruleset if two declarations conflict. A set or chain whose
// declaration changes therefore needs a new name.
type Content struct {
	Sets   []Set
	Chains []Chain
}

// A Set is a set of keys, to which rules refer by its name.
type Set struct {
	Name    string
	KeyType nftables.SetDatatype
	// Inline makes the set a part of the one rule that uses it, so that nft lists no type for the
	// set. An inline set has 1 to MaxInlineKeys keys.
	Inline bool
	// Ranges makes the set match ranges of addresses. Its keys come from RangeKeys. The set must be
	// inline, because a saved copy of a named one could overlap the live one, and then fail to
	// load.
	Ranges bool
	// Leased leaves the keys to Table.Lease. They are not a part of the content, and Keys is empty.
	Leased bool
	Keys   Keys
}

// MaxInlineKeys is the number of keys that fit into one netlink attribute.
const MaxInlineKeys = 1000

// Keys holds the elements of a set in the kernel's encoding.
type Keys map[string]bool

// KeysOf returns the encoded values.
func KeysOf[T any](values []T, encode func(T) []byte) Keys {
	keys := make(Keys, len(values))
	for _, v := range values {
		keys[string(encode(v))] = true
	}
	return keys
}

// without returns the keys that are not in other.
func (k Keys) without(other Keys) Keys {
	rest := Keys{}
	for key := range k {
		if !other[key] {
			rest[key] = true
		}
	}
	return rest
}

// A Chain is a base chain of type filter with the policy accept.
type Chain struct {
	Name     string
	Hook     nftables.ChainHook
	Priority nftables.ChainPriority
	// Rules must have the form in which the kernel reports them: lookups have no set ID, and
	// register numbers are those that Register returns.
	Rules [][]expr.Any
}

// LatePriority is for a chain that must run after the administrator's. It leaves room for one more
// chain before connection tracking confirms the packet, which has the highest priority number.
const LatePriority = math.MaxInt32 - 2

// Register returns the number of the register that starts at a byte offset. Every fourth register
// has two numbers, of which the kernel reports this one.
func Register(offset uint32) uint32 {
	if offset%unix.NFT_REG_SIZE == 0 {
		return unix.NFT_REG_1 + offset/unix.NFT_REG_SIZE
	}
	return unix.NFT_REG32_00 + offset/unix.NFT_REG32_SIZE
}

// indexBit is inverted in the interface indexes of a set. nft lists an index as the interface's
// name, and cannot load a ruleset that names a missing interface. An index that no interface has
// is listed as a number, which always loads.
const indexBit = 1 << 30

// InterfaceSet returns a set of interface indexes for InterfaceIn and InterfaceNotIn.
func InterfaceSet(name string, indexes []int) Set {
	encode := func(index int) []byte { return binaryutil.NativeEndian.PutUint32(uint32(index) ^ indexBit) }
	return Set{Name: name, KeyType: nftables.TypeIFIndex, Keys: KeysOf(indexes, encode)}
}

// InterfaceIn matches a packet whose interface is in the named InterfaceSet. device selects the
// input or the output interface.
func InterfaceIn(device expr.MetaKey, set string) []expr.Any {
	return append(loadInterface(device), &expr.Lookup{SourceRegister: unix.NFT_REG_1, SetName: set})
}

// InterfaceNotIn is the opposite of InterfaceIn.
func InterfaceNotIn(device expr.MetaKey, set string) []expr.Any {
	return append(loadInterface(device), &expr.Lookup{SourceRegister: unix.NFT_REG_1, SetName: set, Invert: true})
}

// loadInterface sets the first register to the key of a packet's interface in an InterfaceSet.
func loadInterface(device expr.MetaKey) []expr.Any {
	return []expr.Any{&expr.Meta{Key: device, Register: unix.NFT_REG_1}, Bitwise(^uint32(0), indexBit)}
}

// Bitwise sets the first register, which holds a 32-bit number, to register&mask ^ xor.
func Bitwise(mask, xor uint32) expr.Any {
	return &expr.Bitwise{
		SourceRegister: unix.NFT_REG_1,
		DestRegister:   unix.NFT_REG_1,
		Len:            unix.NFT_REG32_SIZE,
		Mask:           binaryutil.NativeEndian.PutUint32(mask),
		Xor:            binaryutil.NativeEndian.PutUint32(xor),
	}
}

func (s Set) sameDeclaration(other Set) bool {
	sameKind := s.Inline == other.Inline && s.Ranges == other.Ranges && s.Leased == other.Leased
	return s.Name == other.Name && s.KeyType == other.KeyType && sameKind
}

func (s Set) equal(other Set) bool { return s.sameDeclaration(other) && maps.Equal(s.Keys, other.Keys) }

func (c Chain) sameDeclaration(other Chain) bool {
	return c.Name == other.Name && c.Hook == other.Hook && c.Priority == other.Priority
}

func (c Chain) equal(other Chain) bool {
	sameRule := func(a, b []expr.Any) bool { return reflect.DeepEqual(a, b) }
	return c.sameDeclaration(other) && slices.EqualFunc(c.Rules, other.Rules, sameRule)
}

// equal reports whether two contents are the same, in any order of their sets and chains. A nil
// Content stands for a table that does not exist.
func (c *Content) equal(other *Content) bool {
	if c == nil || other == nil {
		return c == other
	}
	sameSize := len(c.Sets) == len(other.Sets) && len(c.Chains) == len(other.Chains)
	return sameSize && isSubset(c.Sets, other.Sets, Set.equal) && isSubset(c.Chains, other.Chains, Chain.equal)
}

// differsOnlyInKeys reports whether adding keys to sets and deleting others can turn c into want.
func (c *Content) differsOnlyInKeys(want *Content) bool {
	if c == nil || want == nil {
		return false
	}
	canUpdate := func(a, b Set) bool { return a.sameDeclaration(b) && (!a.Inline || a.equal(b)) }
	return slices.EqualFunc(c.Sets, want.Sets, canUpdate) && slices.EqualFunc(c.Chains, want.Chains, Chain.equal)
}

// fitsInto reports whether want declares every set and chain of c that outlasts the rules of c.
func (c *Content) fitsInto(want *Content) bool {
	named := slices.DeleteFunc(slices.Clone(c.Sets), func(s Set) bool { return s.Inline })
	return isSubset(named, want.Sets, Set.sameDeclaration) && isSubset(c.Chains, want.Chains, Chain.sameDeclaration)
}

func isSubset[T any](some, all []T, same func(a, b T) bool) bool {
	for i, a := range some {
		// A table can have thousands of inline sets, which are usually in the same order.
		if i < len(all) && same(a, all[i]) {
			continue
		}
		if !slices.ContainsFunc(all, func(b T) bool { return same(a, b) }) {
			return false
		}
	}
	return true
}
