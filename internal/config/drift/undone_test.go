package drift

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

const originalFile = `vips:
  web: {addresses: [10.0.0.200/24], checks: [app], placement: priority, priority: {n1: 150, n2: 100}}
  old: {addresses: [10.0.0.209/24]}
checks:
  app: {command: [/bin/probe], interval: 2s, fall: 1}
`

// edits maps the name of an edit of originalFile to the text that it replaces, and the replacement.
var edits = map[string][2]string{
	"fall5":    {"fall: 1", "fall: 5"},
	"fall7":    {"fall: 1", "fall: 7"},
	"interval": {"interval: 2s", "interval: 3s"},
	"rise":     {"app: {", "app: {rise: 9, "},
	"program":  {"/bin/probe", "/bin/other"},
	"argument": {"/bin/probe", "/bin/probe, -q"},
	"user":     {"[/bin/probe]", "{argv: [/bin/probe], user: www}"},
	"n1":       {"n1: 150", "n1: 160"},
	"n2":       {"n2: 100", "n2: 110"},
	"vip201":   {"10.0.0.200/24", "10.0.0.200/24, 10.0.0.201/24"},
	"vip202":   {"10.0.0.200/24", "10.0.0.200/24, 10.0.0.202/24"},
	"db":       {"vips:\n", "vips:\n  db: {addresses: [10.0.0.203/24]}\n"},
	"dbOnEth1": {"vips:\n", "vips:\n  db: {addresses: [10.0.0.203/24], interface: eth1}\n"},
	"noOld":    {"  old: {addresses: [10.0.0.209/24]}\n", ""},
	"active":   {"vips:\n", "hooks: {active: [/bin/up]}\nvips:\n"},
	"backup":   {"vips:\n", "hooks: {backup: [/bin/down]}\nvips:\n"},
}

// edited returns originalFile with the named edits, which are separated by spaces.
func edited(t *testing.T, names string) fsm.Document {
	t.Helper()
	text := originalFile
	for name := range strings.FieldsSeq(names) {
		text = strings.Replace(text, edits[name][0], edits[name][1], 1)
	}
	return must.Get(config.ParseDocument("quorate.yaml", []byte(text)))(t)
}

// clusterAfter returns the state of a cluster that formed with originalFile and then applied the
// edited versions, and the baseline of a file that last matched the first revision.
func clusterAfter(t *testing.T, versions ...string) (*fsm.State, Baseline) {
	st := &fsm.State{Level: fsm.Level, Cluster: fsm.ClusterID{1}}
	for i, names := range append([]string{""}, versions...) {
		st.Document = edited(t, names)
		st.Document.Revision = uint64(i + 1)
		st.Revisions = append(st.Revisions, fsm.Revision{Revision: st.Document.Revision, Document: st.Document})
	}
	return st, Baseline{st.Cluster, 1, edited(t, "")}
}

func TestUndone(t *testing.T) {
	for _, tc := range []struct {
		name    string
		applied []string
		file    string
		want    string
	}{
		{"nobody else applied", nil, "interval noOld db", ""},
		{"stale and edited", []string{"fall5"}, "interval", "checks.app.fall"},
		{"stale and not edited", []string{"fall5 n1"}, "", "checks.app.fall vips.web.priority.n1"},
		{"copied", []string{"fall5"}, "fall5 interval", ""},
		{"copied and changed again", []string{"fall5"}, "fall7", ""},
		{"copied in part", []string{"fall5 n1"}, "fall5 interval", "vips.web.priority.n1"},
		{"only the first change copied", []string{"fall5", "fall7"}, "fall5 interval", "checks.app.fall"},
		{"only the second change copied", []string{"n1", "n1 fall5"}, "fall5", "vips.web.priority.n1"},
		{"changed and rolled back", []string{"fall5", ""}, "interval", ""},
		{"added key", []string{"rise"}, "interval", "checks.app.rise"},
		{"priority of another node", []string{"n1"}, "n2", "vips.web.priority.n1"},
		{"added list item", []string{"vip201"}, "vip202", "vips.web.addresses"},
		{"list item copied", []string{"vip201"}, "vip201 vip202", ""},
		{"a command is one value", []string{"argument"}, "program", ""},
		{"key beside a shorthand", []string{"user"}, "program", "checks.app.command.user"},
		{"added group", []string{"db"}, "interval", "vips.db"},
		{"added group copied and edited", []string{"dbOnEth1"}, "db", ""},
		{"removed group", []string{"noOld"}, "interval", "vips.old"},
		{"own groups added and removed", []string{"fall5"}, "fall5 db noOld", ""},
		{"added hook", []string{"active"}, "backup", "hooks.active"},
	} {
		st, b := clusterAfter(t, tc.applied...)
		if got, want := Undone(edited(t, tc.file), st, b), strings.Fields(tc.want); !slices.Equal(got, want) {
			t.Errorf("%s: Undone() = %q, want %q", tc.name, got, want)
		}
	}
}

func TestUndoneDependsOnBaseline(t *testing.T) {
	st, b := clusterAfter(t, "fall5", "fall5 n1")
	st.Revisions = st.Revisions[1:]
	st.Document.Groups = append(slices.Clone(st.Document.Groups), fsm.Group{Name: "app", Part: "app"})
	for _, tc := range []struct {
		name     string
		baseline Baseline
		want     string
	}{
		{"no longer retained", b, "checks.app.fall vips.web.priority.n1"},
		{"after the first change", Baseline{st.Cluster, 2, edited(t, "fall5")}, "vips.web.priority.n1"},
		{"current", Baseline{st.Cluster, 3, edited(t, "fall5 n1")}, ""},
		{"unknown", Baseline{}, ""},
		{"of another cluster", Baseline{fsm.ClusterID{2}, 1, b.Document}, ""},
	} {
		if got, want := Undone(edited(t, ""), st, tc.baseline), strings.Fields(tc.want); !slices.Equal(got, want) {
			t.Errorf("Undone() with a baseline that is %s = %q, want %q", tc.name, got, want)
		}
	}
}
