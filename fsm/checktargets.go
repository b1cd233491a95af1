package fsm

import (
	"net/netip"
	"strings"
)

// LiteralTargets returns the IP addresses that appear in the target of a health check, or in the
// arguments of its command.
func (c *Check) LiteralTargets() (all []netip.Addr) {
	texts := []string{c.TCP, c.ICMP}
	if c.HTTP != nil {
		texts = append(texts, c.HTTP.URL)
	}
	if c.Command != nil {
		texts = append(texts, c.Command.Argv...)
	}
	isSeparator := func(r rune) bool { return !strings.ContainsRune("0123456789abcdefABCDEF.:", r) }
	for word := range strings.FieldsFuncSeq(strings.Join(texts, " "), isSeparator) {
		if a, err := netip.ParseAddr(word); err == nil {
			all = append(all, a)
			continue
		}
		for part := range strings.SplitSeq(word, ":") { // such as 10.0.0.1:80
			if a, err := netip.ParseAddr(part); err == nil {
				all = append(all, a)
			}
		}
	}
	return all
}
