package preflight

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/installed"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// webGroup returns the key vips with one group, which has the given additional keys.
func webGroup(keys string) string {
	return "vips: {web: {addresses: [192.0.2.200/32], interface: eth0, " + keys + "}}\n"
}

// examineEdited returns the doctor's findings for a node without a key file that runs with the keys in
// active, while its file has those in edited. It also returns the result of Check.
func examineEdited(t *testing.T, active, edited string) (found []doctor.Finding, checked Result) {
	t.Helper()
	nstest.RequireRoot(t)
	h := nstest.New(t)
	nstest.Connect(t, h, "eth0", nstest.New(t), "eth0")
	h.AddAddr(t, "eth0", "192.0.2.1/24")
	dir := t.TempDir()
	file := filepath.Join(dir, "quorate.yaml")
	head := "cluster: prod\nnode: n1\naddress: 192.0.2.1:7950\n" +
		"peers: [192.0.2.1:7950, 192.0.2.2:7950, 192.0.2.3:7950]\n" +
		"key_file: " + dir + "/key\ndata_dir: " + dir + "\n"
	must.Do(t, os.WriteFile(file, []byte(head+edited), 0o600))
	cfg := must.Get(config.Parse(file, []byte(head+active)))(t)
	state := &fsm.State{Level: fsm.Level, Name: "prod", Document: cfg.Document}
	cfg.Document = fsm.Document{}
	h.Run(t, func() (err error) {
		found = ExamineRunning(cfg, state).Findings
		checked, err = Check(t.Context(), nil, file)
		return err
	})
	return found, checked
}

func TestDoctorKnowsWhatCheckKnows(t *testing.T) {
	plain := webGroup("")
	hook := webGroup("hooks: {active: [/nowhere/hook]}")
	excluded := webGroup("hooks: {active: [/nowhere/hook]}, priority: {n1: 0}")
	user := webGroup("checks: [c]") + "checks: {c: {command: {argv: [/bin/false], user: no-such-user}}}"
	script := webGroup("checks: [c]") + "checks: {c: {command: [/bin/true]}}"
	route := webGroup("routes: [{to: 198.51.100.0/24, interface: absent0}]")
	manual := string(must.Get(os.ReadFile("../../docs/findings.md"))(t))
	for name, tc := range map[string]struct{ active, file, want string }{
		"missing hook":                    {hook, hook, "broken program, warning key-file"},
		"hook applied from elsewhere":     {hook, plain, "broken program, warning key-file"},
		"hook only in the file":           {plain, hook, "note program, warning key-file"},
		"hook of a group with priority 0": {excluded, excluded, "note program, warning key-file"},
		"missing user":                    {user, user, "broken program, warning key-file"},
		"check that cannot fail":          {script, script, "warning script, warning key-file"},
		"route without its interface":     {route, route, "broken host-mismatch, warning key-file"},
		"risky setting": {plain, webGroup("on_quorum_loss: hold"),
			"note config-warning, warning key-file"},
		"typo": {hook, hook + "leas: 1s", "broken program, warning config"},
	} {
		t.Run(name, func(t *testing.T) {
			found, r := examineEdited(t, tc.active, tc.file)
			var lines []string
			for _, f := range found {
				lines = append(lines, f.Severity.String()+" "+string(f.ID))
			}
			if got := strings.Join(lines, ", "); got != tc.want {
				t.Errorf("ExamineRunning() = %q, want %q: %+v", got, tc.want, found)
			}
			for _, f := range r.Findings {
				if !slices.ContainsFunc(found, func(d doctor.Finding) bool { return d.ID == f.ID }) {
					t.Errorf("ExamineRunning() = %q, want %s, which Check() reports", lines, f.ID)
				}
				if !strings.Contains(manual, "\n### "+string(f.ID)+"\n") {
					t.Errorf("Check() reports the id %q, want one that docs/findings.md lists", f.ID)
				}
			}
		})
	}
}

func TestDoctorQuotesNoSecret(t *testing.T) {
	for _, edited := range []string{
		webGroup("vrrp: {id: 1, password:hunter2}"),
		webGroup("vrrp: {id: 1, password: a,hunter2}"),
		webGroup("hooks: {active: notify --token hunter2}"),
		webGroup("hooks: {active: [/bin/echo, “hunter2”]}"),
		webGroup("") + "checks: {c: {http: 'htp://user:hunter2@localhost/'}}",
		webGroup("") + "witness: hunter2",
		webGroup("") + "witnes: hunter2",
		webGroup("") + "lease: hunter2",
		webGroup("") + "bgp: {password: *hunter2}",
	} {
		found, _ := examineEdited(t, webGroup(""), edited)
		if got := fmt.Sprint(found); strings.Contains(got, "hunter2") || !strings.HasPrefix(string(found[0].ID), "config") {
			t.Errorf("the findings for %q = %s, want one about the file, without the secret", edited, got)
		}
	}
}

func TestDoctorReplyIsSmall(t *testing.T) {
	var text strings.Builder
	text.WriteString("vips:\n")
	for i := range config.MaxGroups {
		fmt.Fprintf(&text, "  g%d: {addresses: [198.18.%d.%d/32], interface: absent0, hooks: {active: [/no/%[1]d]}}\n",
			i, i/200, i%200+1)
	}
	found, _ := examineEdited(t, text.String(), text.String())
	got := string(must.Get(json.Marshal(found))(t))
	if len(got) > 16<<10 || !strings.Contains(got, "least 1990 similar findings") {
		t.Errorf("the findings take %d bytes, want at most 16 KiB and a count of the omitted ones: %.4000s",
			len(got), got)
	}
}

// TestExamplesAreNotSuspect checks that no example causes a warning about its scripts in the doctor.
func TestExamplesAreNotSuspect(t *testing.T) {
	const examples = "../../deploy/examples"
	root := t.TempDir()
	must.Do(t, os.CopyFS(root+"/usr/local/bin", os.DirFS(examples)))
	for _, file := range must.Get(filepath.Glob(examples + "/*.yaml"))(t) {
		host := config.Host{Name: func() (string, error) { return "n1", nil }}
		cfg := must.Get(host.Parse(file, must.Get(os.ReadFile(file))(t)))(t)
		if got := (installed.Host{Root: os.DirFS(root)}).Review(cfg.Document); len(got) > 0 {
			t.Errorf("Review(%s) = %v, want no warnings", file, got)
		}
	}
}
