package readme

import (
	"bytes"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// guideKeepalivedConf returns the keepalived.conf of n1 or n2, the pair in docs/migrate.md. Each is
// the master of one of the first two instances. The file also has features that are common in
// practice: a password that keepalived truncates, VIPs of both families that are excluded from
// adverts, unicast adverts, and an IPv6 instance with VRRPv3.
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
		{"web", "51", web, v2 + fmt.Sprintf("virtual_ipaddress_excluded {\n\t\t%s\n\t\t%s\n\t}", excludedVIP, companionVIP),
			lab.VIP4.String()},
		{"db", "52", db, v2 + fmt.Sprintf("unicast_src_ip 10.0.0.%d\n\tunicast_peer {\n\t\t10.0.0.%d\n\t}", n, 3-n),
			dbVIP.String()},
		{"six", "53", web, "version 3\n\tadvert_int 1", guideVIP6.String()},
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

// n2 is the master for dbVIP. The other VIPs have the same master as the group web.
var (
	dbVIP        = netip.MustParsePrefix("10.0.0.201/24")
	guideVIP6    = netip.MustParsePrefix("2001:db8::f:1/64")
	excludedVIP  = netip.MustParsePrefix("10.0.0.202/24")
	companionVIP = netip.MustParsePrefix("2001:db8::f:2/64") // the import gives it a group without VRRP
)

// A guideStep is a numbered section of the guide.
type guideStep struct{ commands, rollback []step }

// guideOwners names the hosts that hold n1's VIPs and n2's VIP after each step, as in the guide's
// table.
var guideOwners = map[int][2]string{1: {"n1", "n2"}, 2: {"n1", "n2"}, 3: {"n1", "n1"}, 4: {"n2", "n2"}, 5: {"n1", "n2"}}

const (
	shadowStep = 2
	// The sections of migrate.md that lead from installed packages to a running cluster.
	importSection  = "1. Import the configuration"
	joinSection    = "3. Set up the second host"
	cutOverSection = "4. Cut over"
	// guideEdits stands for the operator's edits after the import.
	guideEdits = `sed -i 's/^  web:$/&\n    reset_connections: false/' ` + configFile
	// guideInterval is the advert interval in guideKeepalivedConf. It limits both how long
	// two routers serve a VIP, and how long a Backup waits after the Active router has stopped.
	guideInterval = time.Second
	// loadSlack is the extra delay that routers are allowed on a busy machine.
	loadSlack        = 500 * time.Millisecond
	guideProbePeriod = 50 * time.Millisecond
)

// guideSteps returns the steps of the gradual migration by number. The commands of step 1 are in migrate.md.
func guideSteps(t *testing.T) map[int]guideStep {
	t.Helper()
	page := string(must.Get(os.ReadFile("../../../docs/migrate-gradual.md"))(t))
	steps := map[int]guideStep{}
	for section := range strings.SplitSeq(page, "\n## ") {
		heading, _, _ := strings.Cut(section, ".")
		number, err := strconv.Atoi(heading)
		if err != nil {
			continue
		}
		forward, back, _ := strings.Cut(section, "**Rollback:**")
		s := guideStep{commands: must.Get(parseSteps(forward))(t), rollback: must.Get(parseSteps(back))(t)}
		if (len(s.commands) > 0) != (number > 1) || (len(s.rollback) > 0) != (number > shadowStep) {
			t.Fatalf("step %d of migrate-gradual.md has %d commands and %d for its rollback, want commands in every step "+
				"after 1, and for every rollback after step %d", number, len(s.commands), len(s.rollback), shadowStep)
		}
		steps[number] = s
	}
	if len(steps) != len(guideOwners) {
		t.Fatalf("migrate-gradual.md has %d steps, want %d", len(steps), len(guideOwners))
	}
	return steps
}

// A migration is a keepalived pair and a witness host, on which a test follows the guide.
type migration struct {
	t       *testing.T
	retry   eventually.RetryFunc
	steps   map[int]guideStep
	site    *site
	probes  map[netip.Prefix]*lab.Probe // by VIP
	checked lab.Instant                 // the probes before this time have been checked
	edited  map[string]string           // the files of n1 and n2 after guideEdits
}

// runMigration starts keepalived on two hosts, does step 1 with the operator's edits on n1, and then
// calls run.
func runMigration(t *testing.T, run func(*migration)) {
	t.Helper()
	startPackageTest(t)
	eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) {
		s := bootSite(t, 3)
		m := &migration{t: t, retry: retry, steps: guideSteps(t), site: s, edited: map[string]string{}}
		m.probes = map[netip.Prefix]*lab.Probe{}
		for _, vip := range []netip.Prefix{lab.VIP4, dbVIP, guideVIP6, excludedVIP, companionVIP} {
			m.probes[vip] = must.Get(s.judge.StartProbe(vip.Addr(), guideProbePeriod, 0))(t)
		}
		s.install(t)
		s.writeKeepalivedConfs(t, guideKeepalivedConf)
		s.run(t, "n1", "systemctl enable --now keepalived")
		s.run(t, "n2", "systemctl enable --now keepalived")
		m.awaitOwners(1)
		m.checked = lab.Now()
		s.follow(t, "migrate.md", importSection)
		s.hosts["n1"].mustRun(t, guideEdits)
		s.follow(t, "migrate.md", joinSection)
		m.checkReached(1, "step 1")
		for _, name := range []string{"n1", "n2"} {
			s.hosts[name].mustRun(t, "! systemctl is-active quorate && ! systemctl is-enabled quorate")
			m.edited[name] = s.hosts[name].mustRun(t, "cat "+configFile)
		}
		run(m)
	})
}

// TestCutOverLength checks that the cut-over stays short.
func TestCutOverLength(t *testing.T) {
	untilRunning, _, _ := strings.Cut(string(must.Get(os.ReadFile(docsDir+"/migrate.md"))(t)), "\n## After the migration")
	if n := len(must.Get(parseSteps(untilRunning))(t)); n == 0 || n > 10 {
		t.Errorf("migrate.md has %d commands until the cluster runs, want 1 to 10", n)
	}
}

// TestMigrationGuide runs the commands of docs/migrate-gradual.md verbatim, with a real keepalived on both
// hosts. It rolls back each step, and then repeats it.
func TestMigrationGuide(t *testing.T) {
	runMigration(t, func(m *migration) {
		m.do(shadowStep)
		for _, number := range []int{3, 4, 5} {
			m.do(number)
			m.rollBack(number)
			m.do(number)
		}
		m.checkMigrated()
	})
}

// TestMigrationInReverse rolls back a finished migration, and then migrates again.
func TestMigrationInReverse(t *testing.T) {
	runMigration(t, func(m *migration) {
		m.do(3, 4, 5)
		m.checkMigrated()
		m.rollBack(5, 4, 3)
		m.checkFiles()
		m.do(3, 4, 5)
		m.checkMigrated()
	})
}

// TestShortCutOver does the cut-over, undoes it, and repeats it. It then rolls back step by step under
// adverse conditions. Each daemon has crashed and left its fence, and n1 is still a member when keepalived
// takes over.
func TestShortCutOver(t *testing.T) {
	runMigration(t, func(m *migration) {
		m.joinWithMistakes()
		m.followWithOutage(cutOverSection)
		m.checkMigrated()
		m.followWithOutage("Undo the cut-over")
		m.followWithOutage(cutOverSection)
		m.checkMigrated()

		m.site.hosts["n1"].crash(m.t, "quorate")
		// The kernel serves n1's VIPs until the failover. A rollback before then would remove them, and n2
		// would still have to wait for the lease.
		m.awaitOwners(4)
		switchBack, removal := m.steps[5].rollback[:1], m.steps[5].rollback[1:]
		m.run(switchBack)
		m.awaitOwners(4)
		m.run(m.steps[4].rollback)
		m.awaitOwners(3)
		m.run(removal)
		m.checkReached(3, "the rollbacks of steps 5 and 4")
		m.site.hosts["n2"].crash(m.t, "quorate")
		m.rollBack(3)
		m.checkFiles()
	})
}

// joinWithMistakes sets up n2 again, first under a wrong name, and then without --no-start. A daemon beside
// keepalived would block keepalived's VIPs.
func (m *migration) joinWithMistakes() {
	m.t.Helper()
	n2 := m.site.hosts["n2"]
	n2.mustRun(m.t, "rm "+configFile+" /etc/quorate/cluster.key")
	m.site.run(m.t, "n1", "quorate init --invite")
	out, err := n2.run(m.site.expand("quorate init --join JOIN_TOKEN --node lb2 --no-start"))
	if err == nil || !strings.Contains(out, "--node n2") {
		m.t.Fatalf("join as lb2: error %v, want a refusal that names --node n2:\n%s", err, out)
	}
	m.site.run(m.t, "n2", "quorate init --join JOIN_TOKEN --node n2")
	n2.mustRun(m.t, "! systemctl is-active quorate && ! systemctl is-enabled quorate")
}

// followWithOutage follows a section that switches both hosts. The VIPs must return to their usual owners.
func (m *migration) followWithOutage(section string) {
	m.t.Helper()
	m.site.follow(m.t, "migrate.md", section)
	m.awaitOwners(1)
	// The guide promises about 9 s for the cut-over, and 5 s for its undo. A stall of the machine can
	// pause the leader, which then waits another lease. A longer outage therefore repeats the test.
	m.checkProbes(section, 10*time.Second)
}

// do runs the given steps. After each, the VIPs must be where the guide's table says.
func (m *migration) do(numbers ...int) {
	m.t.Helper()
	for _, number := range numbers {
		if number == shadowStep {
			runShadowStep(m.t, m.site.hosts, m.steps[number].commands)
		} else {
			m.run(m.steps[number].commands)
		}
		m.checkReached(number, fmt.Sprintf("step %d", number))
	}
}

// rollBack runs the rollbacks of the given steps. Each must restore the result of the step before.
func (m *migration) rollBack(numbers ...int) {
	m.t.Helper()
	for _, number := range numbers {
		m.run(m.steps[number].rollback)
		m.checkReached(number-1, fmt.Sprintf("the rollback of step %d", number))
	}
}

func (m *migration) run(commands []step) {
	m.t.Helper()
	for _, c := range commands {
		m.site.run(m.t, c.host, c.command)
	}
}

// checkReached checks that action has led to the result of the given step.
func (m *migration) checkReached(number int, action string) {
	m.t.Helper()
	m.awaitOwners(number)
	if number > shadowStep {
		m.checkDaemon("n2")
	}
	m.checkProbes(action, guideInterval+loadSlack)
}

// awaitOwners waits until the VIPs are where the guide's table says for a step.
func (m *migration) awaitOwners(number int) {
	m.t.Helper()
	owners := guideOwners[number]
	from := lab.Now()
	until(m.t, fmt.Sprintf("the VIPs are where step %d leaves them", number), func() error {
		const settleTime = 300 * time.Millisecond
		now := lab.Now()
		for vip, probe := range m.probes {
			want := owners[0]
			if vip == dbVIP {
				want = owners[1]
			}
			trace := probe.TraceBetween(now.Add(-settleTime), now)
			got := lab.Owners(trace.Replies, 0, now)
			allAnswered := len(trace.Replies) >= len(trace.Requests)
			if !slices.Equal(got, []string{want}) || !allAnswered || now.Sub(from) < settleTime {
				return fmt.Errorf("%v replied to %d of %d probes for %s, want only %s to reply to all for %v",
					got, len(trace.Replies), len(trace.Requests), vip, want, settleTime)
			}
		}
		return nil
	})
}

// checkProbes looks for two owners and for no owner in the probes since its last call.
func (m *migration) checkProbes(action string, maxOutage time.Duration) {
	m.t.Helper()
	now := lab.Now()
	for vip, probe := range m.probes {
		must.Do(m.t, probe.Err())
		trace := probe.TraceBetween(m.checked, now)
		var overlap time.Duration
		for _, span := range lab.Overlaps([]lab.Trace{trace}) {
			overlap = max(overlap, span.Length())
		}
		outage := lab.Outage(trace.Replies, m.checked, now).Length()
		m.t.Logf("%s: %s had two owners for %v, and none for %v", action, vip, overlap, outage)
		if limit := guideInterval + loadSlack; overlap > limit {
			m.t.Errorf("during %s, two hosts served %s for %v, want at most %v", action, vip, overlap, limit)
		}
		if outage > maxOutage {
			m.retry("during %s, %s was down for %v, want at most %v", action, vip, outage, maxOutage)
		}
	}
	m.checked = now
}

// checkDaemon checks that a host's daemon runs with guideEdits and the imported lease, and
// reaches all members.
func (m *migration) checkDaemon(name string) {
	m.t.Helper()
	h := m.site.hosts[name]
	// The file must match the cluster configuration, or its node would warn permanently.
	h.await(m.t, "quorate diff --exit-code "+configFile)
	h.mustRun(m.t, "grep 'reset_connections: false' "+configFile)
	eventually.True(m.t, "the daemon on "+name+" reaches all members", 5*time.Second, func() bool {
		status, _ := h.status()
		unreachable := func(s nodestatus.MemberStatus) bool { return !s.Alive }
		return len(status.Members) > 0 && !slices.ContainsFunc(status.Members, unreachable)
	})
	h.checkLongLease(m.t)
}

// checkMigrated checks that the cluster tolerates one failure, and has the operator's edits.
func (m *migration) checkMigrated() {
	m.t.Helper()
	m.site.hosts["n1"].await(m.t, "quorate status | grep 'tolerates 1 failure'")
	m.checkDaemon("n1")
	m.checkDaemon("n2")
	m.checkFiles()
}

// checkFiles checks that both files are as the operator left them in step 1.
func (m *migration) checkFiles() {
	m.t.Helper()
	unquote := strings.NewReplacer("'", "") // unlike the guide, the importer quotes the peers
	for name, want := range m.edited {
		got := must.Get(m.site.hosts[name].run("cat " + configFile))(m.t)
		if diff := cmp.Diff(unquote.Replace(want), unquote.Replace(got)); diff != "" {
			m.t.Errorf("the file on %s differs from the one that the operator edited (-want +got):\n%s", name, diff)
		}
	}
}

// runShadowStep starts all shadow nodes, and interrupts them once they have something to report,
// which is the rollback of that step. The guide lets them run for a day.
func runShadowStep(t *testing.T, hosts map[string]*host, commands []step) {
	t.Helper()
	var out []*bytes.Buffer
	var cmds []*exec.Cmd
	for _, c := range commands {
		b := &bytes.Buffer{}
		cmd := hosts[c.host].Command("sh", "-c", "echo $$ > /run/shadow.main && exec nice -n -10 "+c.command)
		cmd.Stdout = b
		cmd.Stderr = b
		must.Do(t, cmd.Start())
		out = append(out, b)
		cmds = append(cmds, cmd)
	}
	for _, c := range commands {
		hosts[c.host].await(t, "quorate status --socket /run/quorate/quorate.sock.shadow | grep web")
	}
	time.Sleep(3 * time.Second)
	for _, c := range commands {
		hosts[c.host].mustRun(t, "kill -INT $(cat /run/shadow.main)")
	}
	for i, cmd := range cmds {
		err := cmd.Wait()
		if text := out[i].String(); err != nil || !strings.Contains(text, "GROUP") ||
			!strings.Contains(text, "step 3 of docs/migrate-gradual.md") {
			t.Errorf("%v: error %v, want success with a table of groups and a pointer to the next step:\n%s",
				commands[i], err, text)
		}
	}
}
