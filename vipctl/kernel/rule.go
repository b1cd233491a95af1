package kernel

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// A rule that is in the kernel, or has to be there, for one family.
type rule struct {
	family          byte
	from, to        netip.Prefix // zero means any
	device          string
	mark            uint32
	table, priority uint32
}

// rulesOf returns the kernel's rules for one rule of the document. A rule that names no address applies to both
// families.
func kernelRules(r fsm.Rule) []rule {
	forFamily := func(family byte) rule {
		return rule{family: family, from: normalizePrefix(r.From), to: normalizePrefix(r.To), device: r.Interface,
			mark: r.Mark, table: r.Table, priority: r.Priority}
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

// anyOrMasked returns the prefix in the form that the kernel uses, in which a whole family is "any".
func normalizePrefix(p netip.Prefix) netip.Prefix {
	if p.Bits() <= 0 {
		return netip.Prefix{}
	}
	return p.Masked()
}

// is reports whether h, which is in the kernel, is what r asks for.
func (r rule) matches(h rule) bool {
	if r.priority == 0 {
		r.priority = h.priority // which the kernel has chosen
	}
	return r == h
}

// anyOf reports whether one of the document's rules asks for h.
func (h rule) matchesAny(rules []fsm.Rule) bool {
	return slices.ContainsFunc(rules, func(r fsm.Rule) bool {
		return slices.ContainsFunc(kernelRules(r), func(w rule) bool { return w.matches(h) })
	})
}

// String writes the rule in the form of ip(8).
func (h rule) String() string {
	s := "rule " + fsm.Rule{From: h.from, To: h.to, Interface: h.device, Mark: h.mark, Table: h.table, Priority: h.priority}.String()
	if h.family == unix.AF_INET6 {
		s += " (IPv6)"
	}
	return s
}

// rules returns the rules with our mark.
func (k *Kernel) rules() (ours []rule, err error) {
	all, err := rtnetlink.Dump("rules", func() ([]netlink.Rule, error) { return k.nl.RuleList(netlink.FAMILY_ALL) })
	for _, r := range all {
		if r.Protocol == Protocol {
			ours = append(ours, rule{family: byte(r.Family), from: rtnetlink.PrefixOf(r.Src), to: rtnetlink.PrefixOf(r.Dst),
				device: r.IifName, mark: r.Mark, table: uint32(r.Table), priority: uint32(r.Priority)})
		}
	}
	return ours, err
}

// forLibrary returns the rule as the library has it.
func (h rule) toNetlink() *netlink.Rule {
	r := netlink.NewRule()
	r.Family, r.Src, r.Dst, r.IifName, r.Mark, r.Table, r.Protocol = int(h.family), toIPNet(h.from), toIPNet(h.to), h.device, h.mark, int(h.table), Protocol
	if h.priority != 0 {
		r.Priority = int(h.priority)
	}
	return r
}

func toIPNet(p netip.Prefix) *net.IPNet {
	if !p.IsValid() {
		return nil
	}
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func (h rule) delete(k *Kernel) error { return k.nl.RuleDel(h.toNetlink()) }

// lacks returns what is missing in the kernel for a rule of the document.
func (v *View) missingRules(r fsm.Rule) (missing []rule) {
	for _, want := range kernelRules(r) {
		if !slices.ContainsFunc(v.rules, want.matches) {
			missing = append(missing, want)
		}
	}
	return missing
}

// PutRules puts the rules into the kernel, in order, all or nothing: after an error, those that this call has added are
// removed again, in reverse order. Rules that are there are left as they are. If the host has exactly the same rule,
// that one is left alone and ours is added beside it. It is an error if the kernel cannot tell the two apart.
func (k *Kernel) PutRules(rules []fsm.Rule) error {
	if len(rules) == 0 {
		return nil
	}
	k.configMu.Lock()
	defer k.configMu.Unlock()
	have, err := k.rules()
	if err != nil {
		return err
	}
	v := &View{k: k, rules: have}
	var added []rule
	for _, r := range rules {
		if r.Table == 0 { // the kernel would take any that is empty
			return errors.Join(fmt.Errorf("put the %s: it has no table", kernelRules(r)[0]), deleteEntries(k, added))
		}
		for _, want := range v.missingRules(r) {
			err := k.nl.RuleAdd(want.toNetlink())
			if isFamilyUnsupported(err) && want.family == unix.AF_INET6 && !r.From.IsValid() && !r.To.IsValid() {
				continue // this host has no IPv6, and the rule names no address of it
			}
			if err == nil || errors.Is(err, unix.EAGAIN) { // no answer came in time
				added = append(added, want)
			}
			if err != nil {
				return errors.Join(ruleError(want, err), deleteEntries(k, added))
			}
		}
	}
	return nil
}

func ruleError(r rule, err error) error {
	if errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("put the %s: the host has the same rule already, which is not taken over; "+
			"remove that one, or give this one another priority: %w", r, err)
	}
	return fmt.Errorf("put the %s: %w", r, err)
}

// TakeRules removes the rules, beginning with the last one. It returns nil only if another look shows that all of them
// are gone. It touches only rules with our mark. A rule that is not there is gone.
func (k *Kernel) TakeRules(rules []fsm.Rule) error {
	if len(rules) == 0 {
		return nil
	}
	return deleteUntilGone(k, func() ([]rule, error) {
		have, err := k.rules()
		return slices.DeleteFunc(have, func(h rule) bool { return !h.matchesAny(rules) }), err
	})
}
