package installed

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	keepalivedscript "github.com/quorate/quorate/internal/keepalived/script"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/setpriv"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestReviewOfWrappedHooks(t *testing.T) {
	dir := t.TempDir()
	script := func(name, text string) string {
		file := filepath.Join(dir, name)
		must.Do(t, os.WriteFile(file, []byte(text), 0o755))
		return file
	}
	docWith := func(a setpriv.Account, program string) fsm.Document {
		return fsm.Document{Groups: []fsm.Group{{Name: "web", Hooks: fsm.Hooks{Active: a.Wrap([]string{program})}}}}
	}
	for _, a := range []setpriv.Account{{User: "no-such-user"}, {User: "no-such-user", Group: "root"}} {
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
		chain := keepalivedscript.Chain([][]string{{"/bin/true"}, a.Wrap([]string{"/bin/true"})})
		if got := reviewAccounts(fsm.Document{Hooks: fsm.Hooks{Active: chain}}); len(got) != 1 {
			t.Errorf("warnings about a hook with two scripts, one under %+v = %q, want one about the user", a, got)
		}
		if HookProgramsOf("n1", docWith(a, dir+"/absent")).Unusable() == nil {
			t.Errorf("Unusable() of a missing script under %+v = nil, want a description", a)
		}
	}
	shared := script("shared", "#!/bin/sh\n")
	must.Do(t, os.Chmod(shared, 0o777))
	for a, want := range map[setpriv.Account]bool{{User: "nobody"}: false, {User: "root", Group: "daemon"}: true} {
		got := strings.Join(humanize.Strings(Daemon{}.Replaceable(docWith(a, shared))), "\n")
		if strings.Contains(got, shared) != want {
			t.Errorf("Replaceable() of a writable script under %+v = %q, want a warning = %t", a, got, want)
		}
	}
}
