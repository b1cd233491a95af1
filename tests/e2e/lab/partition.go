package lab

import (
	"fmt"
	"strings"
)

// Block drops the frames that one host sends to another until [Lab.Unblock] is called. The reverse
// direction and other hosts are unaffected. Blocks of the same pair are counted, and each needs its
// own Unblock.
func (l *Lab) Block(from, to *Host) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.updateBlocks([][2]string{{from.port, to.port}}, +1)
}

// Unblock undoes one Block of the same pair.
func (l *Lab) Unblock(from, to *Host) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.updateBlocks([][2]string{{from.port, to.port}}, -1)
}

// Partition separates the given hosts from all others, while they can still reach each other.
// Unlike [Host.Isolate], it allows an observer on the same side as the partitioned host. Multiple
// partitions are cumulative.
func (l *Lab) Partition(inside ...*Host) error {
	in := map[string]bool{}
	for _, h := range inside {
		in[h.port] = true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var pairs [][2]string
	for _, a := range l.hosts {
		for _, b := range l.hosts {
			if in[a.port] != in[b.port] {
				pairs = append(pairs, [2]string{a.port, b.port})
			}
		}
	}
	if err := l.updateBlocks(pairs, +1); err != nil {
		return err
	}
	l.partitionPairs = append(l.partitionPairs, pairs...)
	return nil
}

// Heal removes all partitions. Pairs blocked by [Lab.Block] stay blocked.
func (l *Lab) Heal() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.updateBlocks(l.partitionPairs, -1); err != nil {
		return err
	}
	l.partitionPairs = nil
	return nil
}

// updateBlocks adds delta to the block count of each pair and updates the bridge's rules
// atomically. The caller must hold l.mu.
func (l *Lab) updateBlocks(pairs [][2]string, delta int) error {
	want := map[[2]string]int{}
	for _, p := range pairs {
		want[p] += delta
	}
	var script strings.Builder
	// Create the chain lazily, because every frame has to traverse it.
	if len(l.blocked) == 0 && len(want) > 0 {
		script.WriteString(`table bridge lab {
	set blocked { type ifname . ifname; }
	chain between { type filter hook forward priority 0; meta iifname . meta oifname @blocked drop; }
}
`)
	}
	for p, delta := range want {
		before := l.blocked[p]
		after := before + delta
		switch {
		case after < 0:
			return fmt.Errorf("unblock %s to %s: it is not blocked", p[0], p[1])
		case before == 0:
			fmt.Fprintf(&script, "add element bridge lab blocked { %q . %q }\n", p[0], p[1])
		case after == 0:
			fmt.Fprintf(&script, "delete element bridge lab blocked { %q . %q }\n", p[0], p[1])
		}
	}
	if script.Len() > 0 {
		if err := l.nft(script.String()); err != nil {
			return err
		}
	}
	for p, delta := range want {
		l.blocked[p] += delta
	}
	return nil
}

// SetLossTowards randomly drops the given percentage of the frames that the senders send to one
// host. Frames from other hosts, such as clients, pass. Each call replaces the previous one, and a
// percentage of 0 ends the loss.
func (l *Lab) SetLossTowards(to *Host, senders []*Host, percent int) error {
	script := "table bridge lossy { chain towards { type filter hook forward priority 0; }; }\n" +
		"flush chain bridge lossy towards\n"
	if percent > 0 {
		for _, from := range senders {
			script += fmt.Sprintf("add rule bridge lossy towards iifname %q oifname %q %s\n",
				from.port, to.port, dropRule(percent))
		}
	}
	return l.nft(script)
}
