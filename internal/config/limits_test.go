package config

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestEncodedSizeLimit checks that a cluster configuration that is too large to send between nodes
// is rejected, even if its file is within the size limit.
func TestEncodedSizeLimit(t *testing.T) {
	t.Parallel()
	const three, one = "10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950", "10.0.0.1:7950"
	for _, tc := range []struct {
		peers    string
		argument int // bytes in the hook of each group
		rejected bool
	}{{three, 1, false}, {three, 250, true}, {one, 250, false}} {
		var b strings.Builder
		fmt.Fprintf(&b, "cluster: c\nnode: n1\naddress: %s\npeers: [%s]\nkey_file: /k\nvips:\n", one, tc.peers)
		for i := range MaxGroups {
			fmt.Fprintf(&b, "  g%d: {addresses: [10.1.%d.%d/32], hooks: {active: [/h, %s]}}\n",
				i, i/250, 1+i%250, strings.Repeat("x", tc.argument))
		}
		cfg := must.Get(Parse("node.yaml", []byte(b.String())))(t)
		for _, err := range []error{CheckLimits(cfg), CheckFirstStart(cfg, []Link{link("eth0", "10.0.0.1/24")})} {
			if (err != nil) != tc.rejected ||
				err != nil && !strings.Contains(err.Error(), "maximum message size between nodes is 1040384") {
				t.Errorf("size check with peers [%s] and %d-byte hook arguments = %.300v, want a message size error = %t",
					tc.peers, tc.argument, err, tc.rejected)
			}
		}
	}
}

func TestWarnsAboutPrioritiesForTooManyNodes(t *testing.T) {
	g := fsm.Group{Name: "g", Placement: fsm.PlacementPriority, Priority: map[string]uint8{}}
	for i := range election.MaxNodes + 1 {
		g.Priority[fmt.Sprint("n", i)] = 1
		if got := Warnings(fsm.Document{Groups: []fsm.Group{g}}); (len(got) > 0) != (i == election.MaxNodes) {
			t.Fatalf("Warnings() with priorities for %d nodes = %v, want a warning only above %d nodes",
				i+1, got, election.MaxNodes)
		}
	}
}

// TestRouterIndex checks that the index gives the same results as comparing all pairs of addresses.
func TestRouterIndex(t *testing.T) {
	sameLink := func(a, b fsm.Group) bool {
		return a.Interface == b.Interface && slices.ContainsFunc(a.Addresses, func(p netip.Prefix) bool {
			return slices.ContainsFunc(b.Addresses, func(q netip.Prefix) bool {
				if a.Interface == "" {
					return p.Overlaps(q)
				}
				return p.Addr().Is4() == q.Addr().Is4()
			})
		})
	}
	r := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var groups []fsm.Group
		var addresses []netip.Prefix
		for i := range 20 {
			g := fsm.Group{
				Name:      fmt.Sprint(i),
				Interface: []string{"", "", "eth0", "eth1"}[r.IntN(4)],
				VRRP:      fsm.VRRP{ID: uint8(1 + r.IntN(2))},
			}
			for range 1 + r.IntN(2) {
				format := []string{"10.%d.0.1/%d", "2001:%x00::1/%d"}[r.IntN(2)]
				g.Addresses = append(g.Addresses, netip.MustParsePrefix(fmt.Sprintf(format, r.IntN(16), 12+r.IntN(16))))
			}
			groups = append(groups, g)
			addresses = append(addresses, g.Addresses...)
		}
		index := NewRouterIndex(addresses)
		for i, g := range groups {
			want, wantFound := slicesx.Find(groups[:i], func(o fsm.Group) bool {
				return o.VRRP.ID == g.VRRP.ID && sameLink(o, g)
			})
			if got, found := index.Find(g.VRRP.ID, g); got != want.Name || found != wantFound {
				t.Fatalf("RouterIndex.Find(%v on %q) = group %q, want %q as found by comparing all pairs",
					g.Addresses, g.Interface, got, want.Name)
			}
			index.Add(g)
		}
	}
}
