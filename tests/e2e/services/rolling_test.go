package services

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// rollingRestart runs rolling-restart.sh for the named hosts. In place of a restart, which other
// tests cover, it creates /run/restarted.
func (s *site) rollingRestart(t *testing.T, names ...string) (string, error) {
	t.Helper()
	shell := "#!/bin/sh\n"
	for _, h := range s.hosts {
		shell += fmt.Sprintf("[ $1 != %s ] || exec %s \"$2\"\n", h.Name, strings.Join(h.Command("sh", "-c").Args, " "))
	}
	file := filepath.Join(t.TempDir(), "run")
	must.Do(t, os.WriteFile(file, []byte(shell), 0o644))
	cmd := exec.Command("../../../deploy/rolling-restart.sh", names...)
	cmd.Env = append(os.Environ(), "RUN=sh "+file, "QUORATE=/usr/bin/quorate", "RESTART=touch /run/restarted")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestRollingRestartWithRole follows docs/maintenance.md for a group that follows a primary.
func TestRollingRestartWithRole(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, whenAllFail := range []string{"keep", "release"} {
		t.Run(whenAllFail, func(t *testing.T) {
			s := newSite(t, "three-nodes.yaml")
			for _, h := range s.hosts {
				h.run(t, `cat >>/etc/quorate/quorate.yaml <<EOF
    checks: [primary]
    when_all_fail: `+whenAllFail+`
checks: {primary: {file: /run/primary, selects_role: true}}
EOF
sed -i '/^http:/d' /etc/quorate/quorate.yaml`)
			}
			s.useLongLease(t)
			n1 := s.hosts[0]
			n2 := s.hosts[1]
			n1.run(t, "touch /run/primary")
			s.startQuorate(t)
			awaitPrimary := func(primary *host) {
				t.Helper()
				primary.runUntilOK(t, "quorate status | grep -E '^web +"+primary.Name+" +active'")
				for _, h := range s.hosts {
					h.runUntilOK(t, "quorate status --wait 1s")
				}
			}
			awaitPrimary(n1)

			out, err := s.rollingRestart(t, "n2", "n3", "n1")
			if err == nil || !strings.Contains(out, "no other node can take web from n1") || strings.Contains(out, "[n") {
				t.Fatalf("rolling-restart.sh with the primary = %v, want a refusal before any command:\n%s", err, out)
			}
			if out, err := s.rollingRestart(t, "n2", "n3"); err != nil {
				t.Fatalf("rolling-restart.sh for the replicas = %v, want success:\n%s", err, out)
			}
			n1.run(t, "rm /run/primary")
			n2.run(t, "touch /run/primary")
			awaitPrimary(n2)
			if out, err := s.rollingRestart(t, "n1"); err != nil {
				t.Fatalf("rolling-restart.sh for the former primary = %v, want success:\n%s", err, out)
			}
			for _, h := range s.hosts {
				h.run(t, `test -e /run/restarted && quorate members --json | grep -c '"drained": false' | grep -x 3`)
			}
		})
	}
}
