package nftable

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// errForeign means that a table has something that no Content can describe, and that another
// program must have added, such as the flag dormant or the policy drop.
var errForeign = errors.New("another program has changed the table")

// ReadKeys returns the keys that a set has in the kernel, or nil if the set does not exist.
func (t *Table) ReadKeys(name string) (Keys, error) {
	c := &nftables.Conn{}
	set, err := c.GetSetByName(t.id, name)
	if errors.Is(err, unix.ENOENT) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("set %s: %w", name, err)
	}
	return readKeys(c, set)
}

func readKeys(c *nftables.Conn, set *nftables.Set) (Keys, error) {
	elements, err := c.GetSetElements(set)
	if err != nil {
		return nil, fmt.Errorf("set %s: %w", set.Name, err)
	}
	if set.Interval {
		return KeysOf(elements, func(e nftables.SetElement) []byte { return boundKey(e.Key, e.IntervalEnd) }), nil
	}
	return KeysOf(elements, func(e nftables.SetElement) []byte { return e.Key }), nil
}

// ReadInlineRules returns those rules of a chain that use an inline set, and these sets. Both are
// empty if the chain does not exist.
func (t *Table) ReadInlineRules(chain string) (rules [][]expr.Any, sets []Set, err error) {
	c, err := nftables.New(nftables.AsLasting())
	if err != nil {
		return nil, nil, err
	}
	defer c.CloseLasting()
	all, err := c.GetRules(t.id, &nftables.Chain{Name: chain})
	if err != nil || len(all) == 0 {
		return nil, nil, err
	}
	declared, err := c.GetSets(t.id)
	if err != nil {
		return nil, nil, err
	}
	inline := map[string]*nftables.Set{}
	for _, s := range declared {
		if s.Anonymous {
			inline[s.Name] = s
		}
	}
	for _, rule := range all {
		before := len(sets)
		for _, e := range rule.Exprs {
			lookup, ok := e.(*expr.Lookup)
			if !ok || inline[lookup.SetName] == nil {
				continue
			}
			set, err := readSet(c, inline[lookup.SetName])
			if err != nil {
				return nil, nil, err
			}
			sets = append(sets, set)
		}
		if len(sets) > before {
			rules = append(rules, rule.Exprs)
		}
	}
	return rules, sets, nil
}

// read returns the content that the table has in the kernel, or nil if it does not exist. Counters
// are returned as zero. expected, which may be nil, affects only the cost; see findChains.
func (t *Table) read(expected *Content) (*Content, error) {
	c, err := nftables.New(nftables.AsLasting())
	if err != nil {
		return nil, err
	}
	defer c.CloseLasting()
	table, err := c.ListTableOfFamily(t.id.Name, t.id.Family)
	if errors.Is(err, unix.ENOENT) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if table.Flags != 0 {
		return nil, fmt.Errorf("flags: %w", errForeign)
	}
	have := &Content{}
	if have.Sets, err = t.readSets(c); err != nil {
		return nil, err
	}
	chains, err := t.findChains(c, expected, countObjects(table)-len(have.Sets))
	if err != nil {
		return nil, err
	}
	if have.Chains, err = t.readChains(c, chains); err != nil {
		return nil, err
	}
	return have, nil
}

func (t *Table) readSets(c *nftables.Conn) (sets []Set, err error) {
	all, err := c.GetSets(t.id)
	if err != nil {
		return nil, err
	}
	for _, s := range all {
		isLimited := !s.Anonymous && (s.Constant || s.Size != 0)
		if isLimited || s.IsMap || s.Dynamic {
			return nil, fmt.Errorf("set %s: %w", s.Name, errForeign)
		}
		set, err := readSet(c, s)
		if err != nil {
			return nil, err
		}
		sets = append(sets, set)
	}
	return sets, nil
}

func readSet(c *nftables.Conn, s *nftables.Set) (set Set, err error) {
	set = Set{Name: s.Name, KeyType: s.KeyType, Inline: s.Anonymous, Ranges: s.Interval, Leased: s.HasTimeout}
	if !set.Leased {
		set.Keys, err = readKeys(c, s)
	}
	return set, err
}

// countObjects returns the number of chains, sets, flowtables and stateful objects in a table.
func countObjects(table *nftables.Table) int {
	// The library decodes this big-endian attribute in native byte order.
	return int(binary.BigEndian.Uint32(binary.NativeEndian.AppendUint32(nil, table.Use)))
}

// findChains returns the table's chains, of which there are at most limit. The kernel can list
// chains only for a whole family, in which other programs may have tens of thousands. findChains
// therefore asks for the expected and the last written chains by name, and needs the list only if
// the table has something else.
func (t *Table) findChains(c *nftables.Conn, expected *Content, limit int) ([]*nftables.Chain, error) {
	var found []*nftables.Chain
	for _, name := range chainNames(expected, t.written) {
		if ch, err := c.ListChain(t.id, name); err == nil {
			found = append(found, ch)
		}
	}
	if len(found) == limit {
		return found, nil
	}
	all, err := c.ListChainsOfTableFamily(t.id.Family)
	return slices.DeleteFunc(all, func(ch *nftables.Chain) bool { return ch.Table.Name != t.id.Name }), err
}

// chainNames returns the distinct names of the chains in the contents, which may be nil.
func chainNames(contents ...*Content) (names []string) {
	for _, c := range contents {
		if c == nil {
			continue
		}
		for _, ch := range c.Chains {
			names = append(names, ch.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (t *Table) readChains(c *nftables.Conn, all []*nftables.Chain) (chains []Chain, err error) {
	for _, ch := range all {
		accepts := ch.Policy != nil && *ch.Policy == nftables.ChainPolicyAccept
		if ch.Hooknum == nil || ch.Type != nftables.ChainTypeFilter || !accepts {
			return nil, fmt.Errorf("chain %s: %w", ch.Name, errForeign)
		}
		rules, err := c.GetRules(t.id, ch)
		if err != nil {
			return nil, fmt.Errorf("chain %s: %w", ch.Name, err)
		}
		chain := Chain{Name: ch.Name, Hook: *ch.Hooknum, Priority: *ch.Priority}
		for _, rule := range rules {
			zeroCounters(rule.Exprs)
			chain.Rules = append(chain.Rules, rule.Exprs)
		}
		chains = append(chains, chain)
	}
	return chains, nil
}

func zeroCounters(rule []expr.Any) {
	for _, e := range rule {
		if counter, ok := e.(*expr.Counter); ok {
			*counter = expr.Counter{}
		}
	}
}

// readGeneration returns the number that the kernel increments with every change of the host's
// ruleset. It returns 0, which the kernel skips, if the request fails.
func readGeneration() uint32 {
	const headerLen = 4 // of struct nfgenmsg
	c, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return 0
	}
	defer c.Close()
	replies, err := c.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_GETGEN, Flags: netlink.Request},
		Data:   make([]byte, headerLen),
	})
	if err != nil || len(replies) != 1 || len(replies[0].Data) < headerLen {
		return 0
	}
	attrs, err := netlink.NewAttributeDecoder(replies[0].Data[headerLen:])
	if err != nil {
		return 0
	}
	attrs.ByteOrder = binary.BigEndian
	for attrs.Next() {
		if attrs.Type() == unix.NFTA_GEN_ID {
			return attrs.Uint32()
		}
	}
	return 0
}
