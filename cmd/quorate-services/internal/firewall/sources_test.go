package firewall

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// restrictedInput is like servingInput for port 80, and limits the Service to the source ranges.
func restrictedInput(vip netip.Addr, ranges ...string) Input {
	in := servingInput([]netip.Addr{vip}, 80)
	in.Services[0].Spec.LoadBalancerSourceRanges = ranges
	return in
}

func hostRange(a netip.Addr) string { return netip.PrefixFrom(a, a.BitLen()).String() }

// scatteredRanges returns n ranges below the address, which do not touch it or each other.
func scatteredRanges(below netip.Addr, n int) (ranges []string) {
	for a := below; len(ranges) < n; {
		a = a.Prev().Prev()
		ranges = append(ranges, hostRange(a))
	}
	return ranges
}

func TestSourceRanges(t *testing.T) {
	for _, tt := range []struct {
		field      []string
		annotation string
		want       string // for IPv4 and for IPv6
	}{
		{nil, "", "[] []"},
		{[]string{" 010.0.0.9/8 ", "fd00::/8", "::ffff:192.0.2.0/120"}, "", "[10.0.0.0/8 192.0.2.0/24] [fd00::/8]"},
		{nil, "10.0.0.0/8, 192.0.2.0/24", "[] []"},
		{[]string{"fd00::/8"}, "10.0.0.0/8", "[] [fd00::/8]"},
	} {
		s := &corev1.Service{}
		s.Spec.LoadBalancerSourceRanges = tt.field
		s.Annotations = map[string]string{corev1.AnnotationLoadBalancerSourceRangesKey: tt.annotation}
		if got := fmt.Sprint(sourceRanges(s, true), sourceRanges(s, false)); got != tt.want {
			t.Errorf("sourceRanges(field %q, annotation %q) = %s, want %s", tt.field, tt.annotation, got, tt.want)
		}
	}
}

// forEachFamily runs test in parallel with an IPv4 and an IPv6 lab.
func forEachFamily(t *testing.T, test func(*testing.T, *portLab)) {
	for _, subnet := range []string{"192.0.2.0/24", "2001:db8::/64"} {
		t.Run(subnet, func(t *testing.T) {
			t.Parallel()
			test(t, newPortLab(t, netip.MustParsePrefix(subnet)))
		})
	}
}

func TestSourceRangesAreEnforced(t *testing.T) {
	forEachFamily(t, func(t *testing.T, l *portLab) {
		client := l.vip.Next()
		everyone, otherFamily := "0.0.0.0/0", "fd00::/8"
		if client.Is6() {
			everyone, otherFamily = "::/0", "10.0.0.0/8"
		}
		neighbors := []string{hostRange(client.Prev()), hostRange(client.Next())}
		f := NewTables()
		for _, tt := range []struct {
			name   string
			ranges []string
			want   bool
		}{
			{"only the client", []string{hostRange(client)}, true},
			{"the addresses on both sides", neighbors, false},
			{"adjacent ranges", append(neighbors, hostRange(client)), true},
			{"nested ranges", append(neighbors, everyone), true},
			{"only the other family", []string{otherFamily}, true},
			{"many ranges", scatteredRanges(client, 1200), false},
			{"many ranges, and then the client", append(scatteredRanges(client, 1200), hostRange(client)), true},
			{"no ranges", nil, true},
		} {
			l.sync(f, restrictedInput(l.vip, tt.ranges...))
			l.expect(tt.name, 80, tt.want)
		}

		in := restrictedInput(l.vip, neighbors...)
		sharer := servingInput([]netip.Addr{l.vip}, 81).Services[0]
		sharer.Spec.LoadBalancerSourceRanges = []string{hostRange(client)}
		external := servingInput(nil, 82).Services[0]
		external.Spec.ExternalIPs = []string{l.vip.String()}
		external.Spec.LoadBalancerSourceRanges = neighbors
		in.Services = append(in.Services, sharer, external)
		expectShared := func(situation string) {
			t.Helper()
			l.expect(situation, 80, false)
			l.expect(situation, 81, true)
			l.expect(situation, 82, true)
		}
		l.sync(f, in)
		expectShared("shared VIP")

		in.ServicesKnown = false
		before := l.node.Handles(t)
		l.sync(NewTables(), in)
		if after := l.node.Handles(t); !slices.Equal(after, before) {
			t.Errorf("handles after a restart without the API server = %q, want %q", after, before)
		}
		l.nft("flush ruleset\n" + l.node.Ruleset(t))
		f = NewTables()
		l.sync(f, in)
		l.nft("delete table inet " + tableName)
		l.sync(f, in)
		expectShared("restored from a saved copy without the API server")
		l.write(f.rules, true)
		expectShared("with the basic rules")

		l.sync(f, in)
		l.node.Run(t, exec.Command("ip", "address", "flush", "dev", "eth0", "to", l.vip.String()).Run)
		l.client.Run(t, exec.Command("ip", "route", "add", l.vip.String(), "via", l.backend.String()).Run)
		l.expect("on a node without the VIP, whose rules may be outdated", 80, true)
	})
}

// TestLargestSourceRules gives each of the most VIPs its own ranges, and one of them very many.
func TestLargestSourceRules(t *testing.T) {
	l := newPortLab(t, netip.MustParsePrefix("2001:db8::/64"))
	var vips []netip.Addr
	var services []*corev1.Service
	for a := l.vip; len(vips) < config.MaxGroups; a = a.Next() {
		vips = append(vips, a)
		services = append(services, restrictedInput(a, hostRange(a)).Services...)
	}
	in := servingInput(vips)
	in.Services = services
	f := NewTables()
	l.sync(f, in)
	l.expect("outside the ranges", 80, false)
	services[0].Spec.LoadBalancerSourceRanges = append(scatteredRanges(l.vip, 30000), hostRange(l.vip.Next()))
	l.sync(f, in)
	l.expect("inside the ranges", 80, true)
}

// TestTakeOverEarlierTable starts from a ruleset that was saved under release f0b6f2b9.
func TestTakeOverEarlierTable(t *testing.T) {
	l := newPortLab(t, netip.MustParsePrefix("192.0.2.0/24"))
	earlier := string(must.Get(os.ReadFile("testdata/f0b6f2b9.nft"))(t))
	l.nft(earlier)
	in := restrictedInput(l.vip, "10.0.0.0/8")
	in.ServicesKnown = false
	f := NewTables()
	l.sync(f, in)
	l.expectFiltered("upgraded without the API server")
	in.ServicesKnown = true
	l.sync(f, in)
	l.expect("upgraded", 80, false)
	want := l.node.Ruleset(t)
	l.nft(earlier)
	l.sync(f, in)
	if got := l.node.Ruleset(t); got != want {
		t.Errorf("ruleset after the earlier copy was loaded on top, and a pass:\n%s\nwant:\n%s", got, want)
	}
	rolledBack := nstest.New(t)
	rolledBack.NFT(t, earlier)
	rolledBack.NFT(t, want)
}
