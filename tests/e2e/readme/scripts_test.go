package readme

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const sandboxSection = "Run the daemon in a sandbox"

// Commands that are typical of keepalived's scripts, by whether the optional sandbox allows them.
var (
	allowedInSandbox = []string{
		"killall -0 haproxy",
		"pidof haproxy",
		"systemctl is-active haproxy",
		"su -s /bin/sh redis -c true",
		"runuser -u redis -- true",
		"logger changed",
		"nft list ruleset",
	}
	deniedInSandbox = []string{
		"ss -lntp | grep -q haproxy",
		"fuser -s 6379/tcp",
		"grep -q port /etc/redis/redis.conf",
		"echo promoted >>/var/log/redis/redis-server.log",
		"test -r /root/.my.cnf",
		"test -e /tmp/maintenance",
		"sed -i 's/^#role.*/#role master/' /etc/haproxy/haproxy.cfg",
		`perl -MIO::Socket -e 'IO::Socket::INET->new(LocalPort => 81, Listen => 1) or exit 1'`,
		"mount -t tmpfs none /mnt && grep -q ' /mnt ' /proc/1/mounts && umount /mnt",
		"unshare --mount true",
		"runuser -u redis -- chage -l redis", // a setgid program, like Postfix's postdrop
	}
)

// TestScriptsRunAsUnderKeepalived runs the same notify script under keepalived's unit, under the packaged
// unit, and in the optional sandbox.
func TestScriptsRunAsUnderKeepalived(t *testing.T) {
	s := newSite(t, 3)
	n1 := s.hosts["n1"]
	all := slices.Concat(allowedInSandbox, deniedInSandbox)
	wantWorking := func(where string, want []string) {
		t.Helper()
		n1.await(t, "mv /run/working /run/result")
		got := strings.Split(strings.TrimSpace(n1.mustRun(t, "cat /run/result")), "\n")
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("the commands that work %s differ (-want +got):\n%s", where, diff)
		}
	}
	s.install(t)
	s.preparePair(t, `[ "$3" = MASTER ] && [ -e /srv/commands ] || exit 0
while read -r line; do sh -c "$line" >&2 </dev/null && echo "$line"; done </srv/commands >/run/partial
mv /run/partial /run/working`)
	s.writeScript(t, "alive", deniedInSandbox[0])
	n1.writeFile(t, "/srv/commands", strings.Join(all, "\n")+"\n")
	n1.mustRun(t, "touch /root/.my.cnf /tmp/maintenance && systemctl start redis-server keepalived")
	wantWorking("under keepalived", all)

	s.migratePair(t)
	s.makeOwner(t, "n1")
	wantWorking("under quorate", all)

	s.writeScript(t, "alive", allowedInSandbox[0])
	n1.mustRun(t, "systemctl stop quorate && rm -f /run/working")
	s.follow(t, "security.md", sandboxSection)
	s.makeOwner(t, "n1")
	wantWorking("in the sandbox", allowedInSandbox)
}
