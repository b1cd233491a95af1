package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

const checksOfEachMode = `
checks:
  primary: {process: a, selects_role: true}
  weighted: {process: a, selects_role: true, weight: 10}
  alive: {process: a}
  started: {process: a, owner_only: true}
`

// fileWithGroup returns a file whose group db has the given keys besides its address.
func fileWithGroup(keys string) []byte {
	return fmt.Appendf(nil, "vips: {db: {addresses: [10.0.0.200/24], %s}}%s", keys, checksOfEachMode)
}

func TestWhenAllFailDefault(t *testing.T) {
	for keys, want := range map[string]fsm.AllFailPolicy{
		"checks: [primary]":                       fsm.AllFailRelease,
		"checks: [alive, started, primary]":       fsm.AllFailRelease,
		"checks: [primary], when_all_fail: null":  fsm.AllFailRelease,
		"checks: [primary], when_all_fail: keep":  fsm.AllFailKeep,
		"checks: [weighted]":                      fsm.AllFailKeep,
		"checks: [alive, started]":                fsm.AllFailKeep,
		"checks: [alive], when_all_fail: release": fsm.AllFailRelease,
		"checks: []":                              fsm.AllFailKeep,
	} {
		doc := must.Get(ParseDocument("d.yaml", fileWithGroup(keys)))(t)
		if got := doc.Groups[0].WhenAllFail; got != want {
			t.Errorf("when_all_fail of a group with {%s} = %s, want %s", keys, got, want)
		}
		roundTrip(t, doc)
	}
}

// The default follows a group's own health checks, and not those of the groups that move with it.
func TestWhenAllFailDefaultOfLinkedGroups(t *testing.T) {
	const text = `vips:
  db: {addresses: [10.0.0.200/24, "fe80::1/64"], interface: eth0, checks: [primary]}
  together: {addresses: [10.0.0.201/24], checks: [alive], together: [db]}
  linklocal: {addresses: ["fe80::1/64"], interface: eth1, checks: [alive]}`
	doc := must.Get(ParseDocument("d.yaml", []byte(text+checksOfEachMode)))(t)
	for _, g := range doc.Groups {
		want := fsm.AllFailKeep
		if g.Name == "db" {
			want = fsm.AllFailRelease
		}
		if g.WhenAllFail != want {
			t.Errorf("when_all_fail of group %s = %s, want %s", g.Name, g.WhenAllFail, want)
		}
	}
}

func TestWhenAllFailDefaultWithVRRP(t *testing.T) {
	const text = `election: vrrp
vips: {db: {addresses: [10.0.0.200/24], checks: [primary], vrrp: {id: 1}}}
checks: {primary: {process: a, selects_role: true}}`
	cfg := must.Get(testHost().Parse("n1.yaml", []byte(text)))(t)
	if got := cfg.Document.Groups[0].WhenAllFail; got != fsm.AllFailKeep {
		t.Errorf("when_all_fail with election: vrrp = %s, want keep", got)
	}
	if _, err := testHost().Parse("n1.yaml", Render(*cfg)); err != nil {
		t.Errorf("Parse(rendered file with election: vrrp) = %v, want no error", err)
	}
}

func TestRenderSpellsOutWhenAllFail(t *testing.T) {
	doc := must.Get(ParseDocument("d.yaml", fileWithGroup("checks: [primary]")))(t)
	for stored, want := range map[fsm.AllFailPolicy]fsm.AllFailPolicy{
		0:                  fsm.AllFailKeep,
		fsm.AllFailKeep:    fsm.AllFailKeep,
		fsm.AllFailRelease: fsm.AllFailRelease,
	} {
		doc.Groups[0].WhenAllFail = stored
		for name, text := range map[string][]byte{
			"Render":         Render(Config{Document: doc}),
			"RenderDocument": RenderDocument(doc),
			"RenderGroup":    RenderGroup(doc.Groups[0], doc.Checks),
		} {
			if line := "when_all_fail: " + want.String(); !strings.Contains(string(text), line) {
				t.Errorf("%s() with the stored value %d lacks %q:\n%s", name, stored, line, text)
			}
		}
		parsed := must.Get(ParseDocument("d.yaml", RenderDocument(doc)))(t)
		if got := parsed.Groups[0].WhenAllFail; got != want {
			t.Errorf("when_all_fail after rendering and parsing the stored value %d = %s, want %s", stored, got, want)
		}
	}
}
