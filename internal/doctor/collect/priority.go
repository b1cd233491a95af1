package collect

import (
	"fmt"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/nftable"
)

// maxPriorityChains limits the result of latePriorityChains.
const maxPriorityChains = 5

var familyNames = map[nftables.TableFamily]string{
	nftables.TableFamilyIPv4:   "ip",
	nftables.TableFamilyIPv6:   "ip6",
	nftables.TableFamilyINet:   "inet",
	nftables.TableFamilyARP:    "arp",
	nftables.TableFamilyBridge: "bridge",
	nftables.TableFamilyNetdev: "netdev",
}

// describeChain names a chain as the nft command does.
func describeChain(ch *nftables.Chain) string {
	return fmt.Sprintf("%s %s %s", familyNames[ch.Table.Family], ch.Table.Name, ch.Name)
}

// latePriorityChains names the nftables chains that set the priority of packets after the fence's
// tables have stored their mark in it. It skips whatever it cannot read.
//
// It does not follow jumps, which may be in maps. Instead, every regular chain counts as late if
// its table has a late base chain.
func latePriorityChains() (names []string) {
	c := &nftables.Conn{}
	chains, _ := c.ListChains()
	hasLateChain := map[nftables.Table]bool{}
	for _, ch := range chains {
		if runsAfterMarking(ch) && !strings.HasPrefix(ch.Table.Name, "quorate-") {
			hasLateChain[*ch.Table] = true
		}
	}
	for _, ch := range chains {
		isLate := hasLateChain[*ch.Table] && (ch.Hooknum == nil || runsAfterMarking(ch))
		if !isLate || len(names) == maxPriorityChains {
			continue
		}
		rules, _ := c.GetRules(ch.Table, ch)
		if slices.ContainsFunc(rules, setsPriority) {
			names = append(names, describeChain(ch))
		}
	}
	return names
}

// runsAfterMarking reports whether ch is a base chain that this host's own packets may pass between
// the fence's tables and the fence.
func runsAfterMarking(ch *nftables.Chain) bool {
	const arpOutput = 1 // NF_ARP_OUT
	if ch.Hooknum == nil {
		return false
	}
	hook := *ch.Hooknum
	switch ch.Table.Family {
	case nftables.TableFamilyNetdev:
		return hook == unix.NF_NETDEV_EGRESS
	case nftables.TableFamilyBridge: // has the same hook numbers as inet
		return hook == unix.NF_INET_LOCAL_OUT || hook == unix.NF_INET_POST_ROUTING
	case nftables.TableFamilyARP:
		return hook == arpOutput && *ch.Priority >= nftable.LatePriority
	default:
		return hook == unix.NF_INET_POST_ROUTING && *ch.Priority >= nftable.LatePriority
	}
}

func setsPriority(rule *nftables.Rule) bool {
	return slices.ContainsFunc(rule.Exprs, func(e expr.Any) bool {
		meta, ok := e.(*expr.Meta)
		return ok && meta.Key == expr.MetaKeyPRIORITY && meta.SourceRegister
	})
}
