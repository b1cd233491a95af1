package shadow

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/util/humanize"
)

// A holder is a host that holds a group's VIPs.
type holder struct {
	*sender
	node       string   // empty if the host is not a node
	interfaces []string // where this host has the VIPs; nil for other hosts
}

func (l *Ledger) holderOf(s *sender, def Group) holder {
	if !s.From.IsValid() {
		return holder{sender: s, node: l.node, interfaces: def.LocalInterfaces}
	}
	return holder{sender: s, node: l.nodeName(s.From)}
}

// String describes the host for a report.
func (h holder) String() string {
	switch {
	case !h.From.IsValid():
		return fmt.Sprintf("%s (this host, on %s)", h.node, humanize.Join(h.interfaces))
	case h.node != "":
		return fmt.Sprintf("%s (%s, priority %d)", h.node, h.From, h.Priority)
	}
	return fmt.Sprintf("%s (priority %d)", h.From, h.Priority)
}

// describeHolders lists the hosts. An unknown sender shares its priority with the next one if the
// two are equal, because they are probably one router with an address in each family.
func describeHolders(hosts []holder) string {
	texts := make([]string, len(hosts))
	for i, h := range hosts {
		if h.node == "" && i+1 < len(hosts) && hosts[i+1].Priority == h.Priority {
			texts[i] = h.From.String()
		} else {
			texts[i] = h.String()
		}
	}
	return strings.Join(texts, " and ")
}
