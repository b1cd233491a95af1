package keepalived

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
)

// A rankedHost is one host of an instance in the tests of the order of hosts.
type rankedHost struct {
	priority int
	weight   int // of the script that only this host has; 0 for none
}

// advertised returns keepalived's priority while all scripts pass.
func (h rankedHost) advertised() int {
	if h.priority == 255 {
		return 255
	}
	return min(h.priority+max(h.weight, 0), 254)
}

func randomHost(r *rand.Rand) rankedHost {
	priorities := []int{1, 2, 3, 15, 100, 101, 120, 234, 250, 253, 254, 255}
	weights := []int{0, 0, 0, -20, 1, 20, 40}
	return rankedHost{priorities[r.IntN(len(priorities))], weights[r.IntN(len(weights))]}
}

// healthyScore returns the score of a healthy node for all groups of doc, which move together.
func healthyScore(doc fsm.Document, node string) int {
	lowest := 254
	for _, g := range doc.Groups {
		lowest = min(lowest, int(g.Priority[node])+g.MaxAdjust(doc.CheckWeights()))
	}
	return lowest
}

// TestOrderOfHosts imports random priorities and weights of three hosts, for one instance or a sync group
// of two. Wherever keepalived's instances agree on the order of two hosts, the output must have it too.
func TestOrderOfHosts(t *testing.T) {
	for seed := range uint64(600) {
		r := rand.New(rand.NewPCG(seed, 0))
		vips := [][]string{{"10.0.0.200/24"}, {"10.0.0.200/24", "10.0.0.201/24"}, {"10.0.0.200/24", "fd00::1/128"}}[seed%3]
		var hosts [3][]rankedHost
		var texts []string
		for n := range hosts {
			text := block("vrrp_sync_group G", block("group", []string{"V0", "V1"}[:len(vips)]...), "sync_group_tracking_weight")
			for i, vip := range vips {
				h := randomHost(r)
				if i > 0 && r.IntN(2) == 0 { // most instances of a sync group agree
					h = rankedHost{priority: []int{hosts[n][0].priority, 100}[seed/3%2]}
				}
				hosts[n] = append(hosts[n], h)
				lines := []string{fmt.Sprint("priority ", h.priority), "version 3"}
				if h.weight != 0 {
					text += block(fmt.Sprint("vrrp_script s", i), "script /opt/s", fmt.Sprint("weight ", h.weight))
					lines = append(lines, fmt.Sprintf("track_script { s%d }", i))
				}
				id := 51 + i*int(seed%3%2) // an IPv6 instance with the same ID can be merged
				text += router(fmt.Sprint("V", i), "eth0", id, vip, lines...)
			}
			texts = append(texts, text)
		}
		order, isConsistent := keepalivedOrders(hosts)
		if !isConsistent {
			continue
		}
		cfg, report := importConfig(t, config.ElectRaft, texts...)
		for pair, want := range order {
			a, b := fmt.Sprint("n", pair[0]+1), fmt.Sprint("n", pair[1]+1)
			if got := cmp.Compare(healthyScore(cfg.Document, a), healthyScore(cfg.Document, b)); got != want {
				t.Fatalf("seed %d: with the priorities and weights %v, %s compares to %s as %d, want %d:\n%s",
					seed, hosts, a, b, got, want, config.Render(*cfg))
			}
		}
		for n, own := range hosts {
			written := cfg.Document.Groups[0].Priority[fmt.Sprint("n", n+1)]
			isReported := strings.Contains(report, fmt.Sprintf("imported as %d;", written)) ||
				strings.Contains(report, fmt.Sprintf("imported as priority %d,", written))
			if int(written) != own[0].priority && !isReported {
				t.Fatalf("seed %d: priority %d became %d, which the report does not say:\n%s", seed, own[0].priority, written, report)
			}
		}
	}
}

// keepalivedOrders compares each pair of hosts. It returns false if two instances prefer different ones.
func keepalivedOrders(hosts [3][]rankedHost) (map[[2]int]int, bool) {
	order := map[[2]int]int{}
	for _, pair := range [][2]int{{0, 1}, {0, 2}, {1, 2}} {
		for i, h := range hosts[pair[0]] {
			c := cmp.Compare(h.advertised(), hosts[pair[1]][i].advertised())
			if c*order[pair] < 0 {
				return nil, false
			}
			order[pair] = cmp.Or(c, order[pair])
		}
	}
	return order, true
}

// TestPrioritiesKeepTheirDistance covers the effect of a failing weight, which depends on the distance.
func TestPrioritiesKeepTheirDistance(t *testing.T) {
	for _, tt := range []struct {
		hosts []rankedHost
		want  string
	}{
		{[]rankedHost{{255, 0}, {100, 0}}, "map[n1:254 n2:100]"},
		{[]rankedHost{{255, 0}, {254, 0}, {233, 0}}, "map[n1:254 n2:253 n3:232]"},
		{[]rankedHost{{100, 20}, {110, 0}}, "map[n1:100 n2:90]"},
		{[]rankedHost{{5, 20}, {10, 0}, {15, 0}}, "map[n1:16 n2:1 n3:6]"},
	} {
		var texts []string
		for _, h := range tt.hosts {
			track := ""
			if h.weight != 0 {
				track = "track_script { s }"
			}
			texts = append(texts, block("vrrp_script s", "script /opt/s", fmt.Sprint("weight ", h.weight))+
				instanceOn("eth0", oneVIP, fmt.Sprint("priority ", h.priority), track))
		}
		if groups, _ := importTexts(t, config.ElectRaft, texts...); fmt.Sprint(groups[0].Priority) != tt.want {
			t.Errorf("the priorities and weights %v became %v, want %s", tt.hosts, groups[0].Priority, tt.want)
		}
	}
}

// TestNoInterfaceOfOneHost tries all ways in which two hosts can name the interfaces of an instance and its
// VIPs. A VIP must never get a name that only one of the hosts uses for it.
func TestNoInterfaceOfOneHost(t *testing.T) {
	names := []string{"eth0", "eth1", "ens19"}
	for _, extra := range []string{"", "use_vmac", "dont_track_primary", "virtual_router_id 0"} {
		for i := range 3 * 3 * 3 * 3 {
			own, first, second, secondOfN1 := names[i%3], names[i/3%3], names[i/9%3], names[i/27]
			file := func(iface, dev1, dev2 string) string {
				return instanceOn(iface, extra, block("virtual_ipaddress", "10.0.0.1/24 dev "+dev1, "10.0.1.1/24 dev "+dev2))
			}
			texts := []string{file("eth0", "eth1", secondOfN1), file(own, first, second)}
			groups, report := importTexts(t, config.ElectRaft, texts...)
			used := map[string][2]string{"10.0.0.1": {"eth1", first}, "10.0.1.1": {secondOfN1, second}}
			for _, g := range groups {
				for _, a := range g.Addrs() {
					if got := g.InterfaceOf(a); got != "" && used[a.String()] != [2]string{got, got} {
						t.Fatalf("%s is imported on %s, want no name that one host lacks:\n%s", a, got, strings.Join(texts, ""))
					}
				}
			}
			if strings.Contains(report, "the key is omitted") && groups[0].Interface != "" {
				t.Fatalf("the report says that interface is omitted, but it is %s:\n%s", groups[0].Interface, strings.Join(texts, ""))
			}
		}
	}
}

func TestReportDescribesOutput(t *testing.T) {
	v := func(lines ...string) string { return instanceOn("eth0", append(lines, oneVIP)...) }
	vmacRoute := func(iface string) string {
		return instanceOn(iface, oneVIP, "use_vmac", "virtual_routes { 10.5.0.0/24 via 10.0.9.1 dev vrrp.51 }")
	}
	for name, tt := range map[string]struct {
		n1, n2, want, wrong string
	}{
		"nopreempt of the standby": {
			v("priority 150"), v("priority 100", "state MASTER", "nopreempt"), "imported as `preempt: 3s`", "as preempt: false",
		},
		"delay of the standby": {
			v("priority 150"), v("priority 100", "state MASTER", "preempt_delay 9"), "imported as `preempt: 3s`", "applies it",
		},
		"lengthened interval": {
			v("version 3", "advert_int 0.01"), v("version 3", "advert_int 1"), "but 10ms on n1", "whose value is imported",
		},
		"password without vrrp": {
			v("virtual_router_id 0"), v("authentication {\nauth_type PASS\nauth_pass x\n}"), "has no vrrp", "whose value is imported",
		},
		"route without an interface": {vmacRoute("eth0"), vmacRoute("ens18"), "without an interface", "with interface:"},
		"weights of an address owner": {
			v("priority 255", "track_interface { eth1 weight -5 }"), v("priority 254", "track_interface { eth1 weight -5 }"),
			"ignores weights with priority 255", "on both",
		},
	} {
		_, report := importTexts(t, config.ElectRaft, tt.n1, tt.n2)
		if !strings.Contains(report, tt.want) || strings.Contains(report, tt.wrong) {
			t.Errorf("%s: want %q and not %q in the report:\n%s", name, tt.want, tt.wrong, report)
		}
	}
}
