package kernel

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// A rule is an existing or desired policy routing rule for one address family.
type rule struct {
	family          byte
	from, to        netip.Prefix // zero matches any address
	device          string
	mark            uint32
	table, priority uint32
}

// kernelRules returns the kernel rules for a configured rule. A rule without addresses applies to
// both address families.
func kernelRules(r fsm.Rule) []rule {
	forFamily := func(family byte) rule {
		return rule{
			family:   family,
			from:     normalizePrefix(r.From),
			to:       normalizePrefix(r.To),
			device:   r.Interface,
			mark:     r.Mark,
			table:    r.Table,
			priority: r.Priority,
		}
	}
	switch {
	case r.From.IsValid():
		return []rule{forFamily(addrFamily(r.From.Addr()))}
	case r.To.IsValid():
		return []rule{forFamily(addrFamily(r.To.Addr()))}
	default:
		return []rule{forFamily(unix.AF_INET), forFamily(unix.AF_INET6)}
	}
}

// normalizePrefix returns p as the kernel reports it: masked, and with a /0 prefix replaced by the
// zero Prefix, which matches any address.
func normalizePrefix(p netip.Prefix) netip.Prefix {
	if p.Bits() <= 0 {
		return netip.Prefix{}
	}
	return p.Masked()
}

// matches reports whether the existing rule have satisfies the desired rule r.
func (r rule) matches(have rule) bool {
	if r.priority == 0 {
		r.priority = have.priority // accept the priority that the kernel chose
	}
	return r == have
}

// matchesAny reports whether the existing rule r satisfies one of the configured rules.
func (r rule) matchesAny(rules []fsm.Rule) bool {
	return slices.ContainsFunc(rules, func(configured fsm.Rule) bool {
		return slices.ContainsFunc(kernelRules(configured), func(want rule) bool { return want.matches(r) })
	})
}

// String formats the rule in the style of ip(8).
func (r rule) String() string {
	s := "rule " + fsm.Rule{
		From:      r.from,
		To:        r.to,
		Interface: r.device,
		Mark:      r.mark,
		Table:     r.table,
		Priority:  r.priority,
	}.String()
	if r.family == unix.AF_INET6 {
		s += " (IPv6)"
	}
	return s
}

// A ruleSummary holds what quorate needs to know about the host's rules. Linux cannot look up a
// single rule.
type ruleSummary struct {
	managed []rule         // the rules marked with Protocol
	sources []netip.Prefix // of all rules that select by source address
}

func (k *Kernel) summarizeRules() (s ruleSummary, err error) {
	all, err := rtnetlink.Dump("rules", func() ([]netlink.Rule, error) { return k.nl.RuleList(netlink.FAMILY_ALL) })
	for _, r := range all {
		if r.Src != nil {
			s.sources = append(s.sources, rtnetlink.PrefixOf(r.Src))
		}
		if r.Protocol == Protocol {
			s.managed = append(s.managed, rule{
				family:   byte(r.Family),
				from:     rtnetlink.PrefixOf(r.Src),
				to:       rtnetlink.PrefixOf(r.Dst),
				device:   r.IifName,
				mark:     r.Mark,
				table:    uint32(r.Table),
				priority: uint32(r.Priority),
			})
		}
	}
	return s, err
}

// rules returns the rules marked with Protocol. The caller must not modify the result.
func (k *Kernel) rules() ([]rule, error) {
	s, err := k.ruleCache.get(k, k.summarizeRules)
	return s.managed, err
}

// RuleSources returns the source prefixes of all policy routing rules that have one. The caller must
// not modify the result.
func (k *Kernel) RuleSources() ([]netip.Prefix, error) {
	s, err := k.ruleCache.get(k, k.summarizeRules)
	if errors.Is(err, unix.EOPNOTSUPP) {
		return nil, nil // a kernel without policy routing has no rules
	}
	return s.sources, err
}

// toNetlink converts the rule to a netlink.Rule marked with Protocol.
func (r rule) toNetlink() *netlink.Rule {
	out := netlink.NewRule()
	out.Family = int(r.family)
	out.Src = toIPNet(r.from)
	out.Dst = toIPNet(r.to)
	out.IifName = r.device
	out.Mark = r.mark
	out.Table = int(r.table)
	out.Protocol = Protocol
	if r.priority != 0 {
		out.Priority = int(r.priority)
	}
	return out
}

func toIPNet(p netip.Prefix) *net.IPNet {
	if !p.IsValid() {
		return nil
	}
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func (r rule) delete(k *Kernel) error { return k.nl.RuleDel(r.toNetlink()) }

// findMissingRules returns those of rules that are not completely installed.
func (k *Kernel) findMissingRules(rules []fsm.Rule) (missing []fsm.Rule, err error) {
	if len(rules) == 0 {
		return nil, nil
	}
	have, err := k.rules()
	if err != nil {
		return nil, err
	}
	for _, r := range rules {
		if len(missingRules(have, r)) > 0 {
			missing = append(missing, r)
		}
	}
	return missing, nil
}

// missingRules returns the kernel rules for r that are not in have.
func missingRules(have []rule, r fsm.Rule) (missing []rule) {
	for _, want := range kernelRules(r) {
		if !slices.ContainsFunc(have, want.matches) {
			missing = append(missing, want)
		}
	}
	return missing
}

// AddRules adds policy routing rules in order. The call is all or nothing: on error, the rules that
// it added are removed again in reverse order. Existing rules are left unchanged. If the host has
// an identical rule of its own, that rule is left alone and the managed one is added next to it,
// which is an error if the kernel cannot distinguish the two.
func (k *Kernel) AddRules(rules []fsm.Rule) error {
	if len(rules) == 0 {
		return nil
	}
	k.configMu.Lock()
	defer k.configMu.Unlock()
	have, err := k.rules()
	if err != nil {
		return err
	}
	var added []rule
	for _, r := range rules {
		if err := checkRule(r, math.MaxInt); err != nil {
			return errors.Join(ruleError(kernelRules(r)[0], err), deleteEntries(k, added))
		}
		for _, want := range missingRules(have, r) {
			err := k.nl.RuleAdd(want.toNetlink())
			anyFamily := !r.From.IsValid() && !r.To.IsValid()
			if isFamilyUnsupported(err) && want.family == unix.AF_INET6 && anyFamily {
				continue // the host has no IPv6, and the rule does not need it
			}
			// EAGAIN is a timeout, so the rule may have been added.
			if err == nil || errors.Is(err, unix.EAGAIN) {
				added = append(added, want)
			}
			if err != nil {
				return errors.Join(ruleError(want, err), deleteEntries(k, added))
			}
		}
	}
	return nil
}

// checkRule rejects a rule that would be installed with other values than it has. maxInt is the
// largest int of the platform.
func checkRule(r fsm.Rule, maxInt int64) error {
	if r.Table == 0 { // given table 0, the kernel would pick an arbitrary empty table
		return errors.New("it has no table")
	}
	// Package netlink stores both numbers as int, and omits negative ones from its request.
	if int64(max(r.Table, r.Priority)) > maxInt {
		return fmt.Errorf("on a 32-bit host, use a table and a priority of at most %d", maxInt)
	}
	return nil
}

func ruleError(r rule, err error) error {
	if errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("add the %s: the host already has the same rule, which quorate does not adopt; remove it, "+
			"or use a different priority: %w", r, err)
	}
	return fmt.Errorf("add the %s: %w", r, err)
}

// RemoveRules removes rules in reverse order. It returns nil only after a current list confirms that
// all of them are gone. It touches only rules marked with Protocol, and a nonexistent rule is not
// an error.
func (k *Kernel) RemoveRules(rules []fsm.Rule) error {
	if len(rules) == 0 {
		return nil
	}
	k.configMu.Lock()
	defer k.configMu.Unlock()
	return deleteUntilGone(k, func() ([]rule, error) {
		have, err := k.rules()
		return slices.DeleteFunc(slices.Clone(have), func(r rule) bool { return !r.matchesAny(rules) }), err
	})
}
