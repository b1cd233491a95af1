package installed

import (
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/internal/config"
)

func TestProgramsInCommand(t *testing.T) {
	finder := programFinder{searchPath: "/sbin:/bin", root: fstest.MapFS{
		"sbin/tool": {Mode: 0o644},
		"bin/tool":  {Mode: 0o755},
		"opt/tool":  {Mode: 0o755},
		"opt/py":    {Mode: 0o755, Data: []byte("#!/venv/python -u\n")},
		"opt/loop":  {Mode: 0o755, Data: []byte("#!/opt/loop\n")},
	}}
	words := strings.Fields
	chained := "s=0; /a 'x; /y' || s=$?; " + config.ShellQuote(config.ShellArgs("/b 'z' | tool")) + " || s=$?; exit $s"
	for _, tc := range []struct {
		argv []string
		want string
	}{
		{words("/a /data --token /secret"), "/a"},
		{words("/opt/py"), "/opt/py /venv/python"},
		{words("/opt/loop"), "/opt/loop /opt/loop"},
		{words("/bin/sh /a.sh /data"), "/bin/sh /a.sh"},
		{words("/bin/bash -euo pipefail /a /data"), "/bin/bash /a"},
		{words("/bin/bash -ec /a /data"), "/bin/bash /a"},
		{words("/bin/sh -o"), "/bin/sh"},
		{words("/opt/check.sh /data"), "/opt/check.sh"},
		{words("/bin/ssh host /a"), "/bin/ssh"},
		{words("/bin/python3 -u /a.py /data"), "/bin/python3 /a.py"},
		{words("/bin/python3 -m module /data"), "/bin/python3"},
		{words("/bin/env A=/data tool"), "/bin/env /bin/tool"},
		{words("/bin/env PATH=/opt tool"), "/bin/env /opt/tool"},
		{words("/bin/timeout -s KILL 5 /bin/flock -n /lock /a"), "/bin/timeout /bin/flock /a"},
		{words("/bin/sudo /a"), "/bin/sudo /a"},
		{words("/bin/sudo -n /a"), "/bin/sudo /a"},
		{words("/bin/ionice -c3 /bin/timeout --signal KILL 5 /a"), "/bin/ionice /bin/timeout /a"},
		{words("/bin/python3 -E -W ignore /a.py"), "/bin/python3 /a.py"},
		{words("/bin/sudo -u app /a"), "/bin/sudo"},
		{words("/bin/runuser -u app -- /bin/sh /a"), "/bin/runuser"},
		{config.ShellArgs("su app -c '/a; /b'"), "/usr/bin/env"},
		{config.ShellArgs("2>/log /a >> /log 2>&1 </data && '/my b' # /c; /d"), "/usr/bin/env /a /my b"},
		{config.ShellArgs("if ! /a; then . /b; fi\nx=$(/c) exec /d"), "/usr/bin/env /a /b /c /d"},
		{config.ShellArgs(chained), "/usr/bin/env /a /usr/bin/env /b /bin/tool"},
	} {
		if got := strings.Join(finder.inCommand(tc.argv), " "); got != tc.want {
			t.Errorf("inCommand(%q) = %q, want %q", tc.argv, got, tc.want)
		}
	}
}
