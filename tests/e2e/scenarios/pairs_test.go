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

// A setting is something that the author of a configuration chooses, with the choices that are
// tried. The first one is the default.
type setting struct {
	name    string
	choices []string
}

// settings are tried in pairs: TestPairs has a cluster for each two choices. Whoever adds a setting
// to the product adds it here.
var settings = []setting{
	{"voters", []string{"three members", "role: witness", "quorate witness"}},
	{"family", []string{"IPv4", "IPv6", "both", "IPv6 between the nodes"}},
	{"checks", []string{"none", "pass", "one fails", "weight"}},
	{"placement", []string{"leader", "spread", "priority"}},
	{"vrrp", []string{"none", "version 3", "version 2", "unicast", "vmac"}},
	{"on_quorum_loss", []string{"release", "hold"}},
	{"hooks", []string{"none", "all"}},
	{"routes and rules", []string{"none", "both"}},
	{"fence", []string{"bpf", "lifetime"}},
	{"groups", []string{"from the start", "applied"}},
}

// refused are two choices that quorate check refuses.
var refused = []pair{{"vrrp=version 2", "family=IPv6"}}

// triedBy says by which setting each field of a group is tried, or why it is not.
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
	"Announce":        "(repetitions change nothing else, and routers take tests/e2e/scenarios/bgp_fabric_test.go)",
	"Weight":          "(one more number for placement)",
	"Apart":           "(as placement spread)",
	"Together":        "(as one group)",
	"Specs":           "(of one address; vipctl has its tests)",
	"KeepConnections": "(no client is connected)",
	"KeepFor":         "(TestHostsKept)",
	"KeepOnFailover":  "(TestPausedOwnerKeepsConnections)",
	"Part":            "(who writes the group, which is the same for the hosts)",
	"TrackInterfaces": "(as a check)",
	"WhenAllFail":     "(all nodes fail there)",
}

// TestPairsHaveEverySetting fails if a group has a setting that the pairwise tests do not account
// for.
func TestPairsHaveEverySetting(t *testing.T) {
	t.Parallel()
	for _, f := range reflect.VisibleFields(reflect.TypeFor[fsm.Group]()) {
		by, known := triedBy[f.Name]
		if !known {
			t.Errorf("fsm.Group.%s: add it to settings, so that it is tried together with the others, and to triedBy",
				f.Name)
		} else if by != "" && by[0] != '(' &&
			!slices.ContainsFunc(settings, func(s setting) bool { return s.name == by }) {
			t.Errorf("fsm.Group.%s is tried by %q, which is no setting", f.Name, by)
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

// isRefused looks at pairs in both orders.
func (p pair) isRefused() bool {
	return slices.Contains(refused, p) || slices.Contains(refused, pair{p[1], p[0]})
}

// String names what is not the default.
func (r row) String() string {
	var out []string
	for _, s := range settings {
		if r[s.name] != s.choices[0] {
			out = append(out, s.name+"="+r[s.name])
		}
	}
	return strings.ReplaceAll(strings.Join(out, ","), " ", "_")
}

// covering returns rows that have every pair of choices which is not refused. It is the same each
// time.
var covering = sync.OnceValue(func() []row {
	var best []row
	for seed := range uint64(20) {
		if rows := coveringBy(rand.New(rand.NewPCG(seed, 0))); best == nil || len(rows) < len(best) {
			best = rows
		}
	}
	return best
})

func coveringBy(r *rand.Rand) (rows []row) {
	todo := map[pair]bool{}
	for i, a := range settings {
		for _, b := range settings[i+1:] {
			for _, x := range a.choices {
				for _, y := range b.choices {
					if p := (pair{a.name + "=" + x, b.name + "=" + y}); !p.isRefused() {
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
			one := completed(r, todo, left[r.IntN(len(left))])
			if n := news(one, todo); n > most {
				top = one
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

// news counts the pairs of a row that no row has yet; -1: one of them is refused.
func news(r row, todo map[pair]bool) (n int) {
	for _, p := range r.pairs() {
		if p.isRefused() {
			return -1
		}
		if todo[p] {
			n++
		}
	}
	return n
}

// completed returns a row with a pair, and for each other setting the choice that brings the most
// pairs.
func completed(r *rand.Rand, todo map[pair]bool, begin pair) row {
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
		if s.name == "fence" { // a cluster with the second choice takes three times as long: it is taken only where it brings more
			slices.Sort(order)
		}
		for _, c := range order {
			out[s.name] = s.choices[c]
			if n := news(out, todo); n > most {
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
	rows := covering()
	for _, r := range rows {
		if len(r) != len(settings) {
			t.Errorf("%v has no choice for each setting", r)
		}
	}
	for i, a := range settings {
		for _, b := range settings[i+1:] {
			for _, x := range a.choices {
				for _, y := range b.choices {
					p := pair{a.name + "=" + x, b.name + "=" + y}
					if has := slices.ContainsFunc(rows,
						func(r row) bool { return r[a.name] == x && r[b.name] == y }); has == p.isRefused() {
						t.Errorf("%v is tried: %v", p, has)
					}
				}
			}
		}
	}
	t.Logf("%d clusters", len(rows))
	if len(rows) > 30 {
		t.Errorf("%d clusters take too long", len(rows))
	}
}
