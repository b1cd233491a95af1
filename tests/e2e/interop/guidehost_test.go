package interop

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// systemctl implements the systemctl commands of docs/migrate.md on a host without systemd.
const systemctl = `#!/bin/sh
start() {
	case $1 in
	quorate) set -- "$1" quorate run --config /etc/quorate/quorate.yaml;;
	quorate-witness) set -- "$1" quorate witness;;
	keepalived) set -- "$1" keepalived --vrrp --dont-fork --log-console --no-syslog --log-detail;;
	esac
	unit=$1; shift
	prioritized "$@" >>"/run/$unit.log" 2>&1 </dev/null &
	echo $! >"/run/$unit.main"
}
case "$1 $2" in
"enable --now") start "$3";;
"disable --now") kill "$(cat "/run/$3.main")"; while kill -0 "$(cat "/run/$3.main")" 2>/dev/null; do sleep 0.05; done;;
"reload quorate") quorate check /etc/quorate/quorate.yaml && kill -HUP "$(cat /run/quorate.main)";;
*) echo "systemctl $*: not implemented" >&2; exit 1;;
esac
`

// prioritized runs a daemon with the priority of the packaged unit. With autogroups, nice ranks a
// process only within its session, so the daemon gets its own session with that priority.
const prioritized = `#!/bin/sh
exec setsid sh -c '[ ! -e /proc/self/autogroup ] || echo -10 >/proc/self/autogroup; exec nice -n -10 "$@"' sh "$@"
`

// scp copies a file to another host of the lab: scp -p FILE HOST:DIRECTORY.
const scp = `#!/bin/sh
exec cp -p "$2" "HOSTS/${3%%:*}${3#*:}"
`

// A guideHost is a host with private copies of the directories that the guide's commands use.
type guideHost struct {
	*lab.Host
	dir   string // the lab's directory, shared by all hosts
	init  string // the PID of the host's init process
	token string // the witness token, once it is known
}

// newGuideHost starts a host's init process, with a private /etc, /run and /var/lib.
func newGuideHost(t *testing.T, h *lab.Host, dir, conf string) *guideHost {
	t.Helper()
	own := filepath.Join(dir, h.Name)
	for _, d := range []string{"etc/quorate", "etc/keepalived", "run/quorate"} {
		must.Do(t, os.MkdirAll(filepath.Join(own, d), 0o755))
	}
	if conf != "" {
		must.Do(t, os.WriteFile(filepath.Join(own, "etc/keepalived/keepalived.conf"), []byte(conf), 0o644))
		must.Do(t, os.MkdirAll(filepath.Join(dir, "guide", h.Name), 0o755))
		must.Do(t, os.WriteFile(filepath.Join(dir, "guide", h.Name, "keepalived.conf"), []byte(conf), 0o644))
	}
	setup := fmt.Sprintf(`set -e
cd /etc; cp -a passwd group nsswitch.conf protocols services ld.so.cache alternatives %[1]s/etc/
hostname %[2]s
mount --bind %[1]s/etc /etc
mount --bind %[1]s/run /run
mount -t tmpfs lib /var/lib # a busy disk would stall Raft
mkdir /var/lib/quorate
touch /run/up
while sleep 1d; do :; done`, own, h.Name)
	p := must.Get(h.Start(lab.Command{
		Name: "init",
		Args: []string{"unshare", "--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c",
			setup},
	}))(t)
	until(t, "host "+h.Name+" has booted", 20*time.Second, func() bool {
		_, err := os.Stat(filepath.Join(own, "run/up"))
		return err == nil
	})
	b := must.Get(os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", p.Pid())))(t)
	return &guideHost{Host: h, dir: dir, init: strings.TrimSpace(string(b))}
}

// command returns a command that runs a line of the guide in a shell on the host.
func (h *guideHost) command(line string) *exec.Cmd {
	line = strings.ReplaceAll(line, "WITNESS_TOKEN", h.token)
	cmd := exec.Command("nsenter", "--target", h.init, "--mount", "--uts", "--pid", "--net", "sh", "-c",
		"cd "+h.dir+"/guide && "+line)
	cmd.Env = append(os.Environ(), "PATH="+h.dir+"/bin:"+os.Getenv("PATH"))
	return cmd
}

// run runs a line of the guide, and returns its output.
func (h *guideHost) run(t *testing.T, line string) string {
	t.Helper()
	began := time.Now()
	out, err := h.command(line).CombinedOutput()
	for err != nil && strings.HasPrefix(line, "quorate ") && time.Since(began) < eventually.Slack {
		time.Sleep(500 * time.Millisecond) // a test is faster than a reader, so the nodes may not be ready
		out, err = h.command(line).CombinedOutput()
	}
	t.Logf("%s# %s (%v)\n%s", h.Name, line, time.Since(began).Round(time.Millisecond), out)
	if err != nil {
		for _, name := range []string{"quorate", "keepalived"} {
			log, _ := os.ReadFile(filepath.Join(h.dir, h.Name, "run", name+".log"))
			t.Logf("%s of %s:\n%s", name, h.Name, log)
		}
		t.Fatalf("on %s, `%s` failed: %v", h.Name, line, err)
	}
	return string(out)
}

// newGuideHosts returns one host for each keepalived.conf, with the programs that the guide uses.
func newGuideHosts(t *testing.T, l *lab.Lab, confs ...string) (hosts map[string]*guideHost, all []*lab.Host) {
	t.Helper()
	requireProgram(t, "keepalived", "keepalived")
	binary := must.Get(build())(t)
	dir := l.Dir()
	must.Do(t, os.MkdirAll(filepath.Join(dir, "bin"), 0o755))
	must.Do(t, os.Symlink(binary, filepath.Join(dir, "bin", "quorate")))
	for name, text := range map[string]string{
		"systemctl":   systemctl,
		"prioritized": prioritized,
		"scp":         strings.ReplaceAll(scp, "HOSTS", dir),
	} {
		must.Do(t, os.WriteFile(filepath.Join(dir, "bin", name), []byte(text), 0o755))
	}
	hosts = map[string]*guideHost{}
	for i, conf := range confs {
		h := addHost(t, l, fmt.Sprintf("n%d", i+1), i+1)
		all = append(all, h)
		hosts[h.Name] = newGuideHost(t, h, dir, conf)
	}
	return hosts, all
}
