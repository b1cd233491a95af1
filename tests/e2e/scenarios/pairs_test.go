package scenarios

import (
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A setting is a configuration option with the choices to test. The first choice is the default.
type setting struct {
	name    string
	choices []string
}

// settings are tested pairwise: every two choices occur together in some cluster of TestPairs. Add
// each new configuration option here.
var settings = []setting{
	{"voters", []string{"three members", "role: witness", "quorate witness"}},
	{"family", []string{"IPv4", "IPv6", "both", "IPv6 between the nodes"}},
	{"checks", []string{"none", "pass", "one fails", "weight"}},
	{"placement", []string{"leader", "spread", "priority"}},
	{"vrrp", []string{"none", "version 3", "version 2", "unicast", "vmac"}},
	{"on_quorum_loss", []string{"release", "hold"}},
	{"hooks", []string{"none", "notify", "before_active"}},
	{"routes and rules", []string{"none", "both"}},
	{"fence", []string{"bpf", "lifetime"}},
	{"groups", []string{"from the start", "applied"}},
}

// invalidPairs lists the combinations that quorate check rejects.
var invalidPairs = []pair{{"vrrp=version 2", "family=IPv6"}}

// triedBy maps each field of fsm.Group to the setting that tests it, or to a reason in parentheses
// why none does.
var triedBy = map[string]string{
	"Name":            "",
	"Addresses":       "family",
	"Interface":       "family",
	"Placement":       "placement",
	"VRRP":            "vrrp",
	"VMAC":            "vrrp",
	"Priority":        "placement",
	"Preempt":         "placement",
	"Routes":          "routes and rules",
	"Rules":           "routes and rules",
	"Checks":          "checks",
	"OnQuorumLoss":    "on_quorum_loss",
	"Hooks":           "hooks",
	"Announce":        "(repeated announcements affect nothing else, and TestFabric covers BGP)",
	"Weight":          "(only another input to placement)",
	"Apart":           "(like placement: spread)",
	"Together":        "(like a single group)",
	"Specs":           "(options of one address, which vipctl tests)",
	"KeepConnections": "(no client is connected)",
	"KeepFor":         "(TestHostsKept)",
	"KeepOnFailover":  "(TestPausedOwnerKeepsConnections)",
	"Part":            "(names who manages the group, which does not affect the hosts)",
	"TrackInterfaces": "(like a health check)",
	"WhenAllFail":     "(applies only if the checks fail on all nodes)",
}

// TestPairsHaveEverySetting fails if a group has a setting that the pairwise tests do not account
// for.
func TestPairsHaveEverySetting(t *testing.T) {
	t.Parallel()
	for _, f := range reflect.VisibleFields(reflect.TypeFor[fsm.Group]()) {
		by, known := triedBy[f.Name]
		if !known {
			t.Errorf("fsm.Group.%s is missing from triedBy; add it there, and to settings if it needs pairwise testing",
				f.Name)
		} else if by != "" && by[0] != '(' &&
			!slices.ContainsFunc(settings, func(s setting) bool { return s.name == by }) {
			t.Errorf("triedBy[%q] = %q, want the name of an entry of settings or a reason in parentheses", f.Name, by)
		}
	}
}

// A row has a choice for each setting.
type row map[string]string

// A pair has two choices, as SETTING=CHOICE, in the order of settings.
type pair [2]string

func (r row) pairs() (out []pair) {
	for i, a := range settings {
		for _, b := range settings[i+1:] {
			if r[a.name] != "" && r[b.name] != "" {
				out = append(out, pair{a.name + "=" + r[a.name], b.name + "=" + r[b.name]})
			}
		}
	}
	return out
}

// isInvalid reports whether invalidPairs contains p in either order.
func (p pair) isInvalid() bool {
	return slices.Contains(invalidPairs, p) || slices.Contains(invalidPairs, pair{p[1], p[0]})
}

// String lists the choices that differ from the default.
func (r row) String() string {
	var out []string
	for _, s := range settings {
		if r[s.name] != s.choices[0] {
			out = append(out, s.name+"="+r[s.name])
		}
	}
	return strings.ReplaceAll(strings.Join(out, ","), " ", "_")
}

// coveringRows returns rows that together contain every valid pair of choices. The result is
// deterministic.
var coveringRows = sync.OnceValue(func() []row {
	var best []row
	for seed := range uint64(20) {
		if rows := randomCovering(rand.New(rand.NewPCG(seed, 0))); best == nil || len(rows) < len(best) {
			best = rows
		}
	}
	return best
})

func randomCovering(r *rand.Rand) (rows []row) {
	todo := map[pair]bool{}
	for i, a := range settings {
		for _, b := range settings[i+1:] {
			for _, x := range a.choices {
				for _, y := range b.choices {
					if p := (pair{a.name + "=" + x, b.name + "=" + y}); !p.isInvalid() {
						todo[p] = true
					}
				}
			}
		}
	}
	for len(todo) > 0 {
		var top row
		most := 0
		left := slices.SortedFunc(maps.Keys(todo), func(a, b pair) int { return slices.Compare(a[:], b[:]) })
		for range 20 {
			candidate := completeRow(r, todo, left[r.IntN(len(left))])
			if n := countUncovered(candidate, todo); n > most {
				top = candidate
				most = n
			}
		}
		for _, p := range top.pairs() {
			delete(todo, p)
		}
		rows = append(rows, top)
	}
	return rows
}

// countUncovered returns the number of r's pairs that are in todo, or -1 if r has an invalid pair.
func countUncovered(r row, todo map[pair]bool) (n int) {
	for _, p := range r.pairs() {
		if p.isInvalid() {
			return -1
		}
		if todo[p] {
			n++
		}
	}
	return n
}

// completeRow returns a row that contains the pair begin. For each other setting, it picks the
// choice that covers the most pairs in todo.
func completeRow(r *rand.Rand, todo map[pair]bool, begin pair) row {
	out := row{}
	for _, c := range begin {
		name, choice, _ := strings.Cut(c, "=")
		out[name] = choice
	}
	for _, i := range r.Perm(len(settings)) {
		s := settings[i]
		most := -2
		if out[s.name] != "" {
			continue
		}
		choice := ""
		order := r.Perm(len(s.choices))
		// A cluster with `fence: lifetime` takes three times as long, so prefer the default in a
		// tie.
		if s.name == "fence" {
			slices.Sort(order)
		}
		for _, c := range order {
			out[s.name] = s.choices[c]
			if n := countUncovered(out, todo); n > most {
				choice = s.choices[c]
				most = n
			}
		}
		out[s.name] = choice
	}
	return out
}

func TestCovering(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	rows := coveringRows()
	for _, r := range rows {
		if len(r) != len(settings) {
			t.Errorf("row %v has %d choices, want one for each of the %d settings", r, len(r), len(settings))
		}
	}
	for i, a := range settings {
		for _, b := range settings[i+1:] {
			for _, x := range a.choices {
				for _, y := range b.choices {
					p := pair{a.name + "=" + x, b.name + "=" + y}
					covered := slices.ContainsFunc(rows, func(r row) bool { return r[a.name] == x && r[b.name] == y })
					if want := !p.isInvalid(); covered != want {
						t.Errorf("coveringRows() contains the pair %v: %t, want %t", p, covered, want)
					}
				}
			}
		}
	}
	t.Logf("%d clusters", len(rows))
	if len(rows) > 30 {
		t.Errorf("coveringRows() returned %d rows, want at most 30 to keep TestPairs fast", len(rows))
	}
}
