package setpriv

import (
	"os"
	"os/exec"
	"os/user"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/util/subprocess"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestUnwrap(t *testing.T) {
	argv := []string{"/opt/s", "--", "a b"}
	for _, want := range []Account{{User: "app"}, {"app", "db", false}, {"$(x) 'y", "", true}, {"app", "--x", true}} {
		if got, inner, ok := Unwrap(want.Wrap(argv)); !ok || got != want || !slices.Equal(inner, argv) {
			t.Errorf("Unwrap(%+v.Wrap(%q)) = %+v, %q, %t; want the same account and command", want, argv, got, inner, ok)
		}
	}
	if got := Program(Account{User: "app"}.Wrap(argv)); got != argv[0] {
		t.Errorf("Program() of a wrapped command = %q, want %q", got, argv[0])
	}
	for _, other := range [][]string{nil, argv, Account{User: "app"}.Wrap(nil), {Path, "--reuid=a", "--keep-groups", "/s"}} {
		if _, inner, ok := Unwrap(other); ok || !slices.Equal(inner, other) {
			t.Errorf("Unwrap(%q) = %q, %t; want the command itself and false", other, inner, ok)
		}
	}
}

func TestWrapRuns(t *testing.T) {
	nobody, err := user.Lookup("nobody")
	if _, missing := exec.LookPath(Path); os.Geteuid() != 0 || err != nil || missing != nil {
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
	job := subprocess.Job{Argv: Account{User: "nobody"}.Wrap([]string{Path, "--dump"}), DieWithParent: true}
	if got := must.Get(subprocess.Run(t.Context(), job))(t); !strings.Contains(got, "Parent death signal: KILL") {
		t.Errorf("a wrapped start hook would survive the daemon, want the parent death signal KILL:\n%s", got)
	}
}
