package keepalived

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

func importText(text string) (*Result, error) {
	fsys, sources := singleFile(text)
	return Import(fsys, sources, Options{
		Election: config.ElectRaft,
		Cluster:  "prod",
		Peers:    peers("10.9.9.1", "10.9.9.2", "10.9.9.3"),
		Lenient:  true,
	})
}

// numberedLines repeats a line n times, with NUM replaced by its number and ADDR by an address.
func numberedLines(n int, line string) string {
	var b strings.Builder
	for i := range n {
		replacer := strings.NewReplacer("NUM", fmt.Sprint(i), "ADDR", fmt.Sprintf("%d.%d", i/250, 1+i%250))
		b.WriteString(replacer.Replace(line) + "\n")
	}
	return b.String()
}

const (
	firstVIP         = "virtual_ipaddress { 10.0.0.200/24 }"
	numberedInstance = "vrrp_instance VNUM { interface eNUM\nvirtual_router_id 51\nvirtual_ipaddress { 10.1.ADDR/32 } }"
)

func TestTranslationLimits(t *testing.T) {
	tier.Long(t)
	for name, tc := range map[string]struct{ text, want string }{
		"words": {"\n~SEQ(I, 2100) " + strings.Repeat("x ", 490),
			"n1.conf:2: the configuration expands beyond the limit of 1000000 words"},
		"findings": {instanceOn("eth0", firstVIP, "track_interface {", "~SEQ(I, 500) "+strings.Repeat("x ", 490), "}"),
			"n1.conf:6: the report exceeds the limit of 200000 findings"},
		"tracks of a sync group": {
			"vrrp_sync_group G { group {\n~SEQ(I, 600) V$I\n}\ntrack_interface {\n~SEQ(I, 600) d$I\n} }\n" +
				numberedLines(600, numberedInstance),
			"n1.conf:1: tracking settings, repeated for each group that they apply to, exceed the limit of 8 MiB"},
		"output": {instanceOn("eth0", firstVIP, "virtual_ipaddress_excluded {",
			"~SEQ(I, 240) ~SEQ(J, 250) 10.1.${I}.${J}/32", "}"),
			"n1.conf:1: the new file would exceed the limit of 400000 keys and values"},
	} {
		t.Run(name, func(t *testing.T) {
			res, err := importText(tc.text)
			if err == nil || !strings.Contains(err.Error(), tc.want) || res.YAML != nil {
				t.Errorf("Import() = %d bytes of output, error %.300v; want no output and an error containing %q",
					len(res.YAML), err, tc.want)
			}
		})
	}
}

// TestSuggestionsAreLimited checks that every unknown keyword is reported, but that the costly search
// for a correction ends.
func TestSuggestionsAreLimited(t *testing.T) {
	const unknown = 3 * maxSuggestions
	res := must.Get(importText("global_defs {\n" + numberedLines(unknown, "vrrp_garp_master_delayNUM 1") + "}\n" +
		instanceOn("eth0", firstVIP)))(t)
	var reported, suggested int
	for _, f := range res.Report.Findings {
		reported += strings.Count(f.Text, "unknown keyword")
		suggested += strings.Count(f.Text, "did you mean")
	}
	if reported != unknown || suggested != maxSuggestions {
		t.Errorf("Import() reported %d unknown keywords with %d suggestions, want %d and %d",
			reported, suggested, unknown, maxSuggestions)
	}
}

// TestLongListsScaleLinearly checks that four times as many entries take about four times the
// allocations, not sixteen times.
func TestLongListsScaleLinearly(t *testing.T) {
	for name, text := range map[string]func(n int) string{
		"addresses": func(n int) string {
			return instanceOn("eth0", "virtual_ipaddress {", numberedLines(n, "10.1.ADDR/32"), "}")
		},
		"excluded addresses": func(n int) string {
			return instanceOn("eth0", firstVIP, "virtual_ipaddress_excluded {", numberedLines(n, "10.1.ADDR/32"), "}")
		},
		"one link-local address on many interfaces": func(n int) string {
			return instanceOn("eth0", firstVIP, "virtual_ipaddress_excluded {", numberedLines(n, "fe80::1/64 dev eNUM"),
				"}")
		},
		"peers and addresses": func(n int) string {
			return instanceOn("eth0", firstVIP, "unicast_peer {", numberedLines(n, "10.2.ADDR"), "}",
				"virtual_ipaddress_excluded {", numberedLines(n, "10.1.ADDR/32"), "}")
		},
	} {
		t.Run(name, func(t *testing.T) {
			allocated := func(n int) uint64 {
				var before, after runtime.MemStats
				text := text(n)
				runtime.ReadMemStats(&before)
				must.Get(importText(text))(t)
				runtime.ReadMemStats(&after)
				return after.TotalAlloc - before.TotalAlloc
			}
			if small, large := allocated(400), allocated(1600); large > 7*small {
				t.Errorf("Import() allocated %d kB for 400 entries and %d kB for 1600, want at most 7 times as much",
					small>>10, large>>10)
			}
		})
	}
}

func TestNameAllocator(t *testing.T) {
	n := newNameAllocator()
	n.allocate("a-3", "")
	for _, want := range []string{"a", "a-2", "a-4"} {
		if got := n.allocate("a", ""); got != want {
			t.Errorf("allocate(\"a\") with a-3 already in use = %q, want %q", got, want)
		}
	}
	long := strings.Repeat("x", fsm.MaxGroupName)
	n.allocate(long, "")
	for i := 2; i <= 120; i++ {
		suffix := fmt.Sprint("-", i)
		if got, want := n.allocate(long, ""), long[len(suffix):]+suffix; got != want {
			t.Fatalf("allocate(name of the maximum length, already in use) = %q, want %q", got, want)
		}
	}
}
