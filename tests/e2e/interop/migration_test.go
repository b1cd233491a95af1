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

// bookConf returns the keepalived.conf of n1 or n2, the pair that docs/migrate.md is about. Each is
// the master of one of the first two instances. It has what people have besides: a password that
// keepalived cuts, an address that is not in the adverts, adverts by unicast, and IPv6 with another
// version of VRRP and a short interval.
func bookConf(n int) string {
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
		{"web", "51", web, v2 + "virtual_ipaddress_excluded {\n\t\t" + bookExcluded.String() + "\n\t}",
			shadowVIP4.String()},
		{"db", "52", db, v2 + fmt.Sprintf("unicast_src_ip 10.0.0.%d\n\tunicast_peer {\n\t\t10.0.0.%d\n\t}", n, 3-n),
			bookVIP.String()},
		{"six", "53", web, "version 3\n\tadvert_int 0.5", bookVIP6.String()},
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

// bookVIP is the address of which n2 is the master. The two others are where that of the group web
// is.
var (
	bookVIP      = netip.MustParsePrefix("10.0.0.201/24")
	bookVIP6     = netip.MustParsePrefix("2001:db8::f:1/64")
	bookExcluded = netip.MustParsePrefix("10.0.0.202/24")
)

// systemctl does what the commands of docs/migrate.md ask of it, on a host without systemd.
const systemctl = `#!/bin/sh
start() {
	case $1 in
	quorate) set -- "$1" quorate run --config /etc/quorate/quorate.yaml;;
	quorate-witness) set -- "$1" quorate witness;;
	keepalived) set -- "$1" keepalived --vrrp --dont-fork --log-console --log-detail;;
	esac
	unit=$1; shift
	prioritized "$@" >>"/run/$unit.log" 2>&1 </dev/null &
	echo $! >"/run/$unit.main"
}
case "$1 $2" in
"enable --now") start "$3";;
"disable --now") kill "$(cat "/run/$3.main")"; while kill -0 "$(cat "/run/$3.main")" 2>/dev/null; do sleep 0.05; done;;
"reload quorate") quorate check /etc/quorate/quorate.yaml && kill -HUP "$(cat /run/quorate.main)";;
*) echo "systemctl $*: not known here" >&2; exit 1;;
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

// A bookHost is a host with a file system of its own, as far as the commands look.
type bookHost struct {
	*lab.Host
	dir, init string // of all hosts; process 1 of this one
	token     string // the witness token, once it is known
}

// newBookHost starts a host's first process, in which /etc, /run and /var/lib are its own.
func newBookHost(t *testing.T, h *lab.Host, dir, conf string) *bookHost {
	t.Helper()
	own := filepath.Join(dir, h.Name)
	for _, d := range []string{"etc/quorate", "etc/keepalived", "run/quorate"} {
		must.Do(t, os.MkdirAll(filepath.Join(own, d), 0o755))
	}
	if conf != "" {
		must.Do(t, os.WriteFile(filepath.Join(own, "etc/keepalived/keepalived.conf"), []byte(conf), 0o644))
		must.Do(t, os.MkdirAll(filepath.Join(dir, "book", h.Name), 0o755))
		must.Do(t, os.WriteFile(filepath.Join(dir, "book", h.Name, "keepalived.conf"), []byte(conf), 0o644))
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
	until(t, h.Name+" is up", 20*time.Second, func() bool {
		_, err := os.Stat(filepath.Join(own, "run/up"))
		return err == nil
	})
	b := must.Get(os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", p.Pid())))(t)
	return &bookHost{Host: h, dir: dir, init: strings.TrimSpace(string(b))}
}

// command is a line of the page, as a shell on the host would run it.
func (h *bookHost) command(line string) *exec.Cmd {
	line = strings.ReplaceAll(line, "WITNESS_TOKEN", h.token)
	cmd := exec.Command("nsenter", "--target", h.init, "--mount", "--uts", "--pid", "--net", "sh", "-c",
		"cd "+h.dir+"/book && "+line)
	cmd.Env = append(os.Environ(), "PATH="+h.dir+"/bin:"+os.Getenv("PATH"))
	return cmd
}

// run runs a line to its end, and returns what it prints.
func (h *bookHost) run(t *testing.T, line string) string {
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
		t.Fatalf("%s# %s: %v", h.Name, line, err)
	}
	return string(out)
}

// A step is a numbered section of the page with the commands in it.
type step struct {
	heading string
	lines   [][2]string // host and command
}

func bookSteps(t *testing.T) []step {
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

// bookHosts returns hosts with these keepalived.conf, and with the commands that the page uses.
func bookHosts(t *testing.T, l *lab.Lab, confs ...string) (hosts map[string]*bookHost, all []*lab.Host) {
	t.Helper()
	needs(t, "keepalived", "keepalived")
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
	hosts = map[string]*bookHost{}
	for i, conf := range confs {
		h := addHost(t, l, fmt.Sprintf("n%d", i+1), i+1)
		all = append(all, h)
		hosts[h.Name] = newBookHost(t, h, dir, conf)
	}
	return hosts, all
}

// TestMigrationGuide runs the commands of docs/migrate.md word for word, beside the real keepalived
// of both hosts. After each step the addresses are where the page's table says, and in the end one
// host may fail.
func TestMigrationGuide(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewForTest(t)
	hosts, all := bookHosts(t, l, bookConf(1), bookConf(2), "")
	w := watch(t, addHost(t, l, "judge", judgeNumber), all,
		[]netip.Addr{shadowVIP4.Addr(), bookVIP.Addr(), bookVIP6.Addr(), bookExcluded.Addr()})
	hosts["n1"].run(t, "systemctl enable --now keepalived")
	hosts["n2"].run(t, "systemctl enable --now keepalived")
	n1 := all[0]
	n2 := all[1]
	has := map[string][2]*lab.Host{"1": {n1, n2}, "2": {n1, n2}, "3": {n1, n1}, "4": {n2, n2}, "5": {n1, n2}}
	onlyAnswers(t, w, n1)
	for _, s := range bookSteps(t) {
		number, _, _ := strings.Cut(s.heading, ".")
		if len(s.lines) == 0 || has[number][0] == nil {
			t.Errorf("%q: %d commands", s.heading, len(s.lines))
			continue
		}
		if strings.Contains(s.lines[0][1], "quorate shadow") {
			shadowByTheBook(t, hosts, s)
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
		onlyAnswers(t, w, has[number][0])
		onlyAnswersFor(t, w, bookVIP, has[number][1])
		onlyAnswersFor(t, w, bookVIP6, has[number][0])
		onlyAnswersFor(t, w, bookExcluded, has[number][0])
	}
	until(t, "one may fail", time.Minute, func() bool {
		out, _ := hosts["n1"].command("quorate status").Output()
		return bytes.Contains(out, []byte("tolerates 1 failure"))
	})
	for _, h := range []string{"n1", "n2"} { // else each would warn for ever that its file is another one
		hosts[h].run(t, "quorate diff --exit-code /etc/quorate/quorate.yaml")
	}
}

// shadowByTheBook starts all shadow nodes, and stops them once they have something to report. The
// page lets them run for a day.
func shadowByTheBook(t *testing.T, hosts map[string]*bookHost, s step) {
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
		until(t, "the shadow on "+line[0]+" knows the groups", time.Minute, func() bool {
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
			t.Errorf("%v: %v\n%s", s.lines[i], err, text)
		}
	}
}

// TestQuickMigration moves an ordinary pair of keepalived over at once: from the first command to
// the answer that one host may fail.
func TestQuickMigration(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewForTest(t)
	hosts, _ := bookHosts(t, l, bookConf(1), bookConf(2), "")
	for _, n := range []string{"n1", "n2"} {
		hosts[n].run(t, "systemctl enable --now keepalived")
	}
	began := time.Now()
	hosts["n3"].run(t, "systemctl enable --now quorate-witness")
	line := strings.TrimSpace(hosts["n3"].run(t, "quorate witness --token"))
	hosts["n1"].token = line
	hosts["n2"].token = line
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
	until(t, "one may fail", time.Minute-time.Since(began), func() bool {
		out, _ := hosts["n1"].command("quorate status").Output()
		return bytes.Contains(out, []byte("tolerates 1 failure"))
	})
	t.Logf("after %s one may fail", time.Since(began).Round(time.Second/10))
}

// onlyAnswers waits until one host alone has answered for a while.
func onlyAnswers(t *testing.T, w *wire, want *lab.Host) {
	t.Helper()
	onlyAnswersFor(t, w, shadowVIP4, want)
}

func onlyAnswersFor(t *testing.T, w *wire, vip netip.Prefix, want *lab.Host) {
	t.Helper()
	began := lab.Now()
	until(t, "only "+want.Name+" answers", 15*time.Second, func() bool {
		qs := w.answersBetween(vip.Addr(), lab.Now().Add(-awaited), lab.Now())
		return len(qs) > 0 && !slices.ContainsFunc(qs, func(q question) bool {
			return !slices.Equal(q.by, []string{want.Name})
		})
	})
	t.Logf("%s alone answers, %v later", want.Name, lab.Now().Sub(began).Round(time.Millisecond))
}
