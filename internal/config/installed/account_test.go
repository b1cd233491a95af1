package installed

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/subprocess"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestUnwrap(t *testing.T) {
	argv := []string{"/opt/s", "--", "a b"}
	for _, want := range []Account{{User: "app"}, {"app", "db", false}, {"$(x) 'y", "", true}, {"app", "--x", true}} {
		if got, inner, ok := unwrap(want.Wrap(argv)); !ok || got != want || !slices.Equal(inner, argv) {
			t.Errorf("unwrap(%+v.Wrap(%q)) = %+v, %q, %t; want the same account and command", want, argv, got, inner, ok)
		}
	}
	for _, other := range [][]string{nil, argv, Account{User: "app"}.Wrap(nil), {setpriv, "--reuid=a", "--keep-groups", "/s"}} {
		if _, inner, ok := unwrap(other); ok || !slices.Equal(inner, other) {
			t.Errorf("unwrap(%q) = %q, %t; want the command itself and false", other, inner, ok)
		}
	}
}

func TestWrapRuns(t *testing.T) {
	nobody, err := user.Lookup("nobody")
	if _, missing := exec.LookPath(setpriv); os.Geteuid() != 0 || err != nil || missing != nil {
		t.Skip("needs root, setpriv and the user nobody")
	}
	const text = `$(id) '"; *`
	argv := []string{"/bin/sh", "-c", `echo "$(id -u) $(id -G) $0 $V"; exit 7`, text}
	for account, want := range map[Account]string{
		{User: "nobody"}:                nobody.Uid + " " + nobody.Gid + " " + text + " kept\n",
		{User: "nobody", Group: "root"}: nobody.Uid + " 0 " + text + " kept\n",
	} {
		got, err := subprocess.Run(t.Context(), subprocess.Job{Argv: account.Wrap(argv), Env: []string{"V=kept"}})
		if got != want || err == nil || err.Error() != "exit status 7" {
			t.Errorf("a script under %+v printed %q with the error %v, want %q and exit status 7", account, got, err, want)
		}
	}
	for _, account := range []Account{{User: "no-such-user"}, {User: "$(echo root)"}, {User: "nobody", Group: "no-such"}} {
		got, err := subprocess.Run(t.Context(), subprocess.Job{Argv: account.Wrap(argv)})
		if err == nil || strings.Contains(got, text) {
			t.Errorf("a script under the unknown account %+v printed %q with the error %v, want it not to run", account, got, err)
		}
	}
	job := subprocess.Job{Argv: Account{User: "nobody"}.Wrap([]string{setpriv, "--dump"}), DieWithParent: true}
	if got := must.Get(subprocess.Run(t.Context(), job))(t); !strings.Contains(got, "Parent death signal: KILL") {
		t.Errorf("a wrapped start hook would survive the daemon, want the parent death signal KILL:\n%s", got)
	}
}

func TestReviewOfWrappedHooks(t *testing.T) {
	dir := t.TempDir()
	script := func(name, text string) string {
		file := filepath.Join(dir, name)
		must.Do(t, os.WriteFile(file, []byte(text), 0o755))
		return file
	}
	docWith := func(a Account, program string) fsm.Document {
		return fsm.Document{Groups: []fsm.Group{{Name: "web", Hooks: fsm.Hooks{Active: a.Wrap([]string{program})}}}}
	}
	for _, a := range []Account{{User: "no-such-user"}, {User: "no-such-user", Group: "root"}} {
		for program, want := range map[string]string{
			dir + "/absent":                                        "no such program",
			script("dos", "#!/bin/sh\r\n"):                         "carriage return",
			script("stop", "#!/bin/sh\nsystemctl stop keepalived"): "controls or tests keepalived",
			script("good", "#!/bin/sh\n"):                          "no such user",
		} {
			review := Host{Root: os.DirFS("/")}.ReviewOnHost(docWith(a, program))
			got := strings.Join(humanize.Strings(slices.Concat(review.Unusable, review.Suspect)), "\n")
			if !strings.Contains(got, want) {
				t.Errorf("review of %s under %+v = %q, want %q", program, a, got, want)
			}
		}
		if HookProgramsOf("n1", docWith(a, dir+"/absent")).Unusable() == nil {
			t.Errorf("Unusable() of a missing script under %+v = nil, want a description", a)
		}
	}
	shared := script("shared", "#!/bin/sh\n")
	must.Do(t, os.Chmod(shared, 0o777))
	for a, want := range map[Account]bool{{User: "nobody"}: false, {User: "root", Group: "daemon"}: true} {
		got := strings.Join(humanize.Strings(Daemon{}.Replaceable(docWith(a, shared))), "\n")
		if strings.Contains(got, shared) != want {
			t.Errorf("Replaceable() of a writable script under %+v = %q, want a warning = %t", a, got, want)
		}
	}
}
