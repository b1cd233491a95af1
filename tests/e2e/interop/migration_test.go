package interop

import (
	"bytes"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// guideKeepalivedConf returns the keepalived.conf of n1 or n2, the pair in docs/migrate.md. Each is
// the master of one of the first two instances. The file also has features that are common in
// practice: a password that keepalived truncates, a VIP that is excluded from adverts, unicast
// adverts, and an IPv6 instance with VRRPv3 and a short interval.
func guideKeepalivedConf(n int) string {
	web := strconv.Itoa(200 - 50*n)
	db := strconv.Itoa(50 + 50*n)
	conf := `vrrp_script up {
	script "/bin/true"
	interval 2
	weight -20
}
`
	const v2 = "advert_int 1\n\tauthentication {\n\t\tauth_type PASS\n\t\tauth_pass a-long-password\n\t}\n\t"
	for _, in := range [][]string{
		{"web", "51", web, v2 + "virtual_ipaddress_excluded {\n\t\t" + excludedVIP.String() + "\n\t}",
			shadowVIP4.String()},
		{"db", "52", db, v2 + fmt.Sprintf("unicast_src_ip 10.0.0.%d\n\tunicast_peer {\n\t\t10.0.0.%d\n\t}", n, 3-n),
			dbVIP.String()},
		{"six", "53", web, "version 3\n\tadvert_int 0.5", guideVIP6.String()},
	} {
		conf += fmt.Sprintf(`vrrp_instance %s {
	state BACKUP
	interface eth0
	virtual_router_id %s
	priority %s
	%s
	virtual_ipaddress {
		%s
	}
	track_script {
		up
	}
	notify /bin/true
}
`, in[0], in[1], in[2], in[3], in[4])
	}
	return conf
}

// n2 is the master for dbVIP. The other two VIPs have the same master as the group web.
var (
	dbVIP       = netip.MustParsePrefix("10.0.0.201/24")
	guideVIP6   = netip.MustParsePrefix("2001:db8::f:1/64")
	excludedVIP = netip.MustParsePrefix("10.0.0.202/24")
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

// A step is a numbered section of the guide, with its commands.
type step struct {
	heading string
	lines   [][2]string // host and command
}

func guideSteps(t *testing.T) []step {
	t.Helper()
	page := must.Get(os.ReadFile("../../../docs/migrate.md"))(t)
	prompt := regexp.MustCompile(`^(n\d)# (.+)$`)
	var out []step
	for line := range strings.Lines(string(page)) {
		line = strings.TrimRight(line, "\n")
		if heading, ok := strings.CutPrefix(line, "## "); ok && heading[0] <= '9' {
			out = append(out, step{heading: heading})
		}
		if m := prompt.FindStringSubmatch(line); m != nil {
			last := &out[len(out)-1]
			last.lines = append(last.lines, [2]string{m[1], m[2]})
		}
	}
	return out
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

// TestMigrationGuide runs the commands of docs/migrate.md verbatim, with a real keepalived on both
// hosts. After each step the VIPs must be where the guide's table says, and at the end the cluster
// must tolerate one failure.
func TestMigrationGuide(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewForTest(t)
	hosts, all := newGuideHosts(t, l, guideKeepalivedConf(1), guideKeepalivedConf(2), "")
	w := watchWire(t, addHost(t, l, "judge", proberNumber), all,
		[]netip.Addr{shadowVIP4.Addr(), dbVIP.Addr(), guideVIP6.Addr(), excludedVIP.Addr()})
	hosts["n1"].run(t, "systemctl enable --now keepalived")
	hosts["n2"].run(t, "systemctl enable --now keepalived")
	n1 := all[0]
	n2 := all[1]
	// The expected owners of the groups web and db after each step.
	owners := map[string][2]*lab.Host{"1": {n1, n2}, "2": {n1, n2}, "3": {n1, n1}, "4": {n2, n2}, "5": {n1, n2}}
	awaitWebOwner(t, w, n1)
	for _, s := range guideSteps(t) {
		number, _, _ := strings.Cut(s.heading, ".")
		if len(s.lines) == 0 || owners[number][0] == nil {
			t.Errorf("section %q of migrate.md has %d commands, want at least one and a step number from 1 to 5",
				s.heading, len(s.lines))
			continue
		}
		if strings.Contains(s.lines[0][1], "quorate shadow") {
			runShadowStep(t, hosts, s)
		} else {
			for _, line := range s.lines {
				out := hosts[line[0]].run(t, line[1])
				if strings.HasSuffix(line[1], "--token") {
					for _, h := range hosts {
						h.token = strings.TrimSpace(out)
					}
				}
			}
		}
		awaitWebOwner(t, w, owners[number][0])
		awaitOwner(t, w, dbVIP, owners[number][1])
		awaitOwner(t, w, guideVIP6, owners[number][0])
		awaitOwner(t, w, excludedVIP, owners[number][0])
	}
	until(t, "the status on n1 says \"tolerates 1 failure\"", time.Minute, func() bool {
		out, _ := hosts["n1"].command("quorate status").Output()
		return bytes.Contains(out, []byte("tolerates 1 failure"))
	})
	// Each file must match the cluster configuration, or its node would warn permanently.
	for _, h := range []string{"n1", "n2"} {
		hosts[h].run(t, "quorate diff --exit-code /etc/quorate/quorate.yaml")
	}
}

// runShadowStep starts all shadow nodes, and stops them once they have something to report. The
// guide lets them run for a day.
func runShadowStep(t *testing.T, hosts map[string]*guideHost, s step) {
	t.Helper()
	var out []*bytes.Buffer
	var cmds []*exec.Cmd
	for _, line := range s.lines {
		b := &bytes.Buffer{}
		cmd := hosts[line[0]].command("echo $$ > /run/shadow.main && exec prioritized " + line[1])
		cmd.Stdout = b
		cmd.Stderr = b
		must.Do(t, cmd.Start())
		out = append(out, b)
		cmds = append(cmds, cmd)
	}
	for _, line := range s.lines {
		until(t, "the shadow on "+line[0]+" lists the group web", time.Minute, func() bool {
			b, _ := hosts[line[0]].command("quorate status --socket /run/quorate/quorate.sock.shadow").Output()
			return bytes.Contains(b, []byte("web"))
		})
	}
	pause(3 * time.Second)
	for _, line := range s.lines {
		must.Do(t, hosts[line[0]].command("kill -INT $(cat /run/shadow.main)").Run())
	}
	for i, cmd := range cmds {
		err := cmd.Wait()
		if text := out[i].String(); err != nil || !strings.Contains(text, "GROUP") ||
			!strings.Contains(text, "systemctl disable --now keepalived") {
			t.Errorf("%v: error %v, want success with a table of groups and the command to disable keepalived:\n%s",
				s.lines[i], err, text)
		}
	}
}

// TestQuickMigration migrates an ordinary keepalived pair in one step, and measures the time from
// the first command until the cluster tolerates one failure.
func TestQuickMigration(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewForTest(t)
	hosts, _ := newGuideHosts(t, l, guideKeepalivedConf(1), guideKeepalivedConf(2), "")
	for _, n := range []string{"n1", "n2"} {
		hosts[n].run(t, "systemctl enable --now keepalived")
	}
	began := time.Now()
	hosts["n3"].run(t, "systemctl enable --now quorate-witness")
	witnessToken := strings.TrimSpace(hosts["n3"].run(t, "quorate witness --token"))
	hosts["n1"].token = witnessToken
	hosts["n2"].token = witnessToken
	hosts["n1"].run(t, "quorate keygen --out /etc/quorate/cluster.key")
	hosts["n1"].run(t, "scp -p /etc/quorate/cluster.key n2:/etc/quorate/")
	for _, n := range []string{"n1", "n2"} {
		hosts[n].run(t, "quorate import n1/keepalived.conf n2/keepalived.conf --witness WITNESS_TOKEN --node "+n+
			" > /etc/quorate/quorate.yaml")
		hosts[n].run(t, "quorate check /etc/quorate/quorate.yaml")
	}
	for _, n := range []string{"n1", "n2"} {
		hosts[n].run(t, "systemctl disable --now keepalived && systemctl enable --now quorate")
	}
	until(t, "the status on n1 says \"tolerates 1 failure\"", time.Minute-time.Since(began), func() bool {
		out, _ := hosts["n1"].command("quorate status").Output()
		return bytes.Contains(out, []byte("tolerates 1 failure"))
	})
	t.Logf("the cluster tolerates 1 failure after %s", time.Since(began).Round(time.Second/10))
}

// awaitWebOwner waits until only want has served the VIP of the group web for a while.
func awaitWebOwner(t *testing.T, w *wire, want *lab.Host) {
	t.Helper()
	awaitOwner(t, w, shadowVIP4, want)
}

// awaitOwner waits until only want has served a VIP for a while.
func awaitOwner(t *testing.T, w *wire, vip netip.Prefix, want *lab.Host) {
	t.Helper()
	began := lab.Now()
	until(t, "only "+want.Name+" serves "+vip.String(), 15*time.Second, func() bool {
		probes := w.probesBetween(vip.Addr(), lab.Now().Add(-settleTime), lab.Now())
		return len(probes) > 0 && !slices.ContainsFunc(probes, func(p probe) bool {
			return !slices.Equal(p.by, []string{want.Name})
		})
	})
	t.Logf("only %s serves %s after %v", want.Name, vip, lab.Now().Sub(began).Round(time.Millisecond))
}
