package nftable

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/nstest"
)

// sample returns a table with n addresses from 10.0.0.1, and with one rule.
func sample(n int) *Content {
	var addrs []netip.Addr
	for a := netip.MustParseAddr("10.0.0.1"); len(addrs) < n; a = a.Next() {
		addrs = append(addrs, a)
	}
	rule := append(InterfaceNotIn(expr.MetaKeyIIF, "links"), &expr.Counter{})
	return &Content{
		Sets: []Set{
			{Name: "addrs", KeyType: nftables.TypeIPAddr, Keys: KeysOf(addrs, netip.Addr.AsSlice)},
			InterfaceSet("links", []int{7}),
		},
		Chains: []Chain{{Name: "in", Hook: unix.NF_INET_LOCAL_IN, Rules: [][]expr.Any{rule}}},
	}
}

func changed(t testing.TB, h *nstest.Host, table *Table) (changed bool) {
	t.Helper()
	h.Run(t, func() error {
		changed = table.Changed()
		return nil
	})
	return changed
}

// sortedLines hides the order of the sets, which depends on when they were added.
func sortedLines(ruleset string) []string { return slices.Sorted(strings.Lines(ruleset)) }

func TestEveryChangeIsUndone(t *testing.T) {
	const (
		rule       = "iif ^ 1073741824 != @links counter"
		deleteIn   = "flush chain inet t in; delete chain inet t in; "
		addRule    = "; add rule inet t in " + rule
		deleteSet  = "delete set inet t addrs; "
		addAddress = "; add element inet t addrs { 10.0.0.1 }"
	)
	h := nstest.New(t)
	table := New(nftables.TableFamilyINet, "t")
	set := func() error { return table.Set(sample(1)) }
	h.Run(t, set)
	want := h.Ruleset(t)
	for name, change := range map[string]string{
		"missing table":  "flush ruleset",
		"dormant table":  "add table inet t { flags dormant; }",
		"copy on top":    want,
		"added key":      "add element inet t addrs { 10.0.0.2 }",
		"other key":      "flush set inet t addrs; add element inet t addrs { 10.0.0.2 }",
		"added set":      "add set inet t other { type mark; }",
		"missing set":    deleteSet,
		"limited set":    deleteSet + "add set inet t addrs { type ipv4_addr; size 1; }" + addAddress,
		"expiring keys":  deleteSet + "add set inet t addrs { type ipv4_addr; timeout 1h; }" + addAddress,
		"added chain":    "add chain inet t other",
		"added hook":     "add chain inet t out { type filter hook output priority 0; }",
		"renamed chain":  "rename chain inet t in other",
		"other policy":   "add chain inet t in { policy drop; }",
		"other hook":     deleteIn + "add chain inet t in { type filter hook output priority 0; }" + addRule,
		"other priority": deleteIn + "add chain inet t in { type filter hook input priority 1; }" + addRule,
		"other type":     deleteIn + "add chain inet t in { type nat hook input priority 0; }" + addRule,
		"added rule":     "insert rule inet t in accept",
		"missing rule":   "flush chain inet t in",
		"other rule":     "flush chain inet t in; add rule inet t in iif ^ 1073741824 @links counter",
	} {
		if changed(t, h, table) {
			t.Fatalf("before the case %q: Changed() = true, want false", name)
		}
		h.NFT(t, change)
		if !changed(t, h, table) {
			t.Errorf("%s: Changed() = false, want true", name)
		}
		h.Run(t, set)
		if got := h.Ruleset(t); !slices.Equal(sortedLines(got), sortedLines(want)) {
			t.Fatalf("%s: ruleset after Set:\n%s\nwant:\n%s", name, got, want)
		}
	}

	h.Run(t, table.Delete)
	h.NFT(t, want)
	h.Run(t, func() error { return table.Sync(nil) })
	if got := h.Ruleset(t); got != "" {
		t.Errorf("ruleset after loading a copy of a deleted table, and Sync(nil):\n%s\nwant it empty", got)
	}
}

func TestIntactTableIsNotWritten(t *testing.T) {
	h := nstest.New(t)
	h.AddAddr(t, "lo", "192.0.2.1/32")
	table := New(nftables.TableFamilyINet, "t")
	h.Run(t, func() error { return table.Set(sample(5)) })
	h.CanReach(t, netip.MustParseAddr("192.0.2.1"), nstest.LongTimeout) // increments the counter
	h.NFT(t, "table inet other { chain in { type filter hook input priority 0; }; }")
	h.Run(t, func() error {
		before := readGeneration()
		for _, table := range []*Table{table, New(nftables.TableFamilyINet, "t")} {
			if err := table.Sync(sample(5)); err != nil {
				return err
			}
		}
		if after := readGeneration(); after != before || after == 0 {
			t.Errorf("generation of the ruleset after Sync = %d, want %d and not 0", after, before)
		}
		return nil
	})
}

// TestChainsOfOtherTablesAreNotRead counts allocations, of which each listed chain needs several.
func TestChainsOfOtherTablesAreNotRead(t *testing.T) {
	const chains = 300
	h := nstest.New(t)
	allocations := func() (n float64) {
		h.Run(t, func() (err error) {
			n = testing.AllocsPerRun(1, func() {
				table := New(nftables.TableFamilyINet, "t")
				err = errors.Join(table.Set(sample(1)), table.Sync(sample(1)))
			})
			return err
		})
		return n
	}
	before := allocations()
	script := []string{"add table inet other"}
	for i := range chains {
		script = append(script, fmt.Sprint("add chain inet other c", i))
	}
	h.NFT(t, strings.Join(script, "\n"))
	if got := allocations(); got >= before+chains {
		t.Errorf("Set and Sync beside %d other chains made %v allocations, want about %v", chains, got, before)
	}
}

// TestChainsAreKept checks that no packet can miss the rules while they are replaced.
func TestChainsAreKept(t *testing.T) {
	h := nstest.New(t)
	table := New(nftables.TableFamilyINet, "t")
	h.Run(t, func() error { return table.Set(sample(1)) })
	before := h.Handles(t)
	h.Run(t, func() error { return table.Set(sample(2)) })
	if got := h.Handles(t); !slices.Equal(got, before) {
		t.Errorf("handles after adding a key = %q, want %q", got, before)
	}
	h.NFT(t, "flush chain inet t in")
	h.Run(t, func() error { return table.Sync(sample(3)) })
	rule := len(before) - 1
	if got := h.Handles(t); len(got) != len(before) || !slices.Equal(got[:rule], before[:rule]) {
		t.Errorf("handles after restoring the rule = %q, want %q except for the last", got, before)
	}
}

// BenchmarkChanged measures the comparison of a table with 4,000 keys.
func BenchmarkChanged(b *testing.B) {
	h := nstest.New(b)
	table := New(nftables.TableFamilyINet, "t")
	h.Run(b, func() error { return table.Set(sample(4000)) })
	for name, rulesetChanges := range map[string]bool{"idle": false, "after another transaction": true} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if rulesetChanges {
					table.intactAt = 0
				}
				if changed(b, h, table) {
					b.Fatal("Changed() = true, want false")
				}
			}
		})
	}
}
