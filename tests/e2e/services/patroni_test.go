package services

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// The recipe for PostgreSQL tolerates a Patroni that is silent for some seconds. These tests show
// that it does, and that the tolerance never lets the VIP lead to the wrong server.

// roleCheckDetection exceeds the detection time of the health check primary.
const roleCheckDetection = 5 * time.Second

func TestPostgreSQLWithSilentPatroni(t *testing.T) {
	s := newDatabaseSite(t, etcdV2)
	s.useLongLease(t)
	d := startDatabase(t, s, (*host).startQuorate)
	d.testSilentPatroni(t)
	d.testSlowChecks(t)
	d.testLossOfEtcdAndPatroni(t)
	d.testHungMainLoop(t)
	d.failAfterSwitchover(t, "the host is isolated", func(h *host) { must.Do(t, h.Isolate()) })
}

func TestPostgreSQLInSandbox(t *testing.T) {
	s := newDatabaseSite(t, etcdV2)
	s.useLongLease(t)
	d := startDatabase(t, s, (*host).startSandboxedQuorate)
	d.testSilentPatroni(t)
	d.testSlowChecks(t)
	d.testHiddenDataDir(t)
	d.testWrongDataDirOnReplica(t)
	d.testStallBeforePromotion(t)
	d.failAfterSwitchover(t, "Patroni and PostgreSQL are killed", func(h *host) {
		h.signal(t, "patroni", "KILL")
		h.run(t, killPostgreSQL)
	})
}

// wantNoOutage calls do with the primary, and fails the test if a write fails or the VIP is down.
func (d *database) wantNoOutage(t *testing.T, what string, do func(primary *host)) {
	t.Helper()
	d.awaitReplication(t)
	primary := d.writes.servedByOwner(t, d.site)
	before := primary.loggedCheckFailures(t)
	from := lab.Now()
	d.writes.step(t, what, func() { do(primary) }).checkNoFailures(t)
	// The client would survive a short outage by retransmitting.
	to := lab.Now()
	if gap := lab.Outage(d.probe.TraceBetween(from, to).Replies, from, to).Length(); gap > 500*time.Millisecond {
		t.Errorf("%s: the VIP was down for %v, want no outage", what, gap)
	}
	if failures := primary.loggedCheckFailures(t)[len(before):]; len(failures) > 0 {
		t.Errorf("%s: %s logged %q, want all health checks to keep passing", what, primary.Name, failures)
	}
}

// loggedCheckFailures returns the lines of the daemon's log that report a failed health check.
func (h *host) loggedCheckFailures(t *testing.T) []string {
	t.Helper()
	return regexp.MustCompile(`msg="(role check fails|health check failed).*`).FindAllString(h.run(t, "cat /run/log/quorate"), -1)
}

func (d *database) testSilentPatroni(t *testing.T) {
	const silence = 8 * time.Second
	d.wantNoOutage(t, "Patroni is stopped for 8 s in pause mode", func(primary *host) {
		primary.run(t, patronictl+"pause --wait")
		primary.signal(t, "patroni", "TERM")
		time.Sleep(silence)
		primary.start(t, "patroni", startPatroni)
		time.Sleep(roleCheckDetection)
		primary.run(t, patronictl+"resume --wait")
	})
	d.wantNoOutage(t, "Patroni stalls for 8 s", func(primary *host) {
		primary.signal(t, "patroni", "STOP")
		time.Sleep(silence)
		primary.signal(t, "patroni", "CONT")
		time.Sleep(roleCheckDetection)
	})
}

// interceptOnce calls do, and waits until the program at path has been called while the shell
// condition holds. That one call first runs the shell commands in action.
func (h *host) interceptOnce(t *testing.T, path, condition, action string, do func()) {
	t.Helper()
	const request = "/run/postgresql/intercept"
	h.writeFile(t, path+".new", fmt.Sprintf(`#!/bin/sh
if %s && [ -e %s ]; then
	rm %[2]s
	%s
fi
exec %s.real "$@"
`, condition, request, action, path))
	h.run(t, fmt.Sprintf("cp %s %[1]s.real && chmod 755 %[1]s.new && mv %[1]s.new %[1]s", path))
	h.run(t, asPostgres+"touch "+request)
	do()
	h.runUntilOK(t, "test ! -e "+request)
	h.run(t, fmt.Sprintf("cp %s.real %[1]s.new && mv %[1]s.new %[1]s", path))
}

func (d *database) testSlowChecks(t *testing.T) {
	for _, c := range []struct{ check, program string }{{"writable", "/usr/bin/grep"}, {"primary", "/usr/bin/curl"}} {
		d.wantNoOutage(t, "one run of the health check "+c.check+" hangs", func(primary *host) {
			primary.interceptOnce(t, c.program, `[ "$QUORATE_CHECK" = `+c.check+` ]`, "sleep 10", func() {})
			time.Sleep(roleCheckDetection)
		})
	}
	d.wantNoOutage(t, "Patroni answers in 0.9 s", func(primary *host) {
		delayed := primary.delayPatroni(t, 900*time.Millisecond)
		time.Sleep(3 * roleCheckDetection)
		primary.run(t, "nft delete table ip slow")
		if n := delayed.Load(); n < 5 {
			t.Errorf("%d requests of the health checks were delayed, want at least 5", n)
		}
	})
}

// delayPatroni redirects the health checks to a proxy that returns Patroni's status code after the
// given time, until the nftables table "slow" is deleted. The result counts the requests.
func (h *host) delayPatroni(t *testing.T, delay time.Duration) *atomic.Int32 {
	t.Helper()
	var requests atomic.Int32
	h.serve(t, "127.0.0.1:8009", func(w http.ResponseWriter, r *http.Request) {
		due := time.After(delay)
		requests.Add(1)
		status := http.StatusBadGateway
		if resp, err := h.httpClient().Get(fmt.Sprintf("http://%s:8008%s", h.IPv4, r.URL.Path)); err == nil {
			status = resp.StatusCode
			_ = resp.Body.Close()
		}
		<-due
		w.WriteHeader(status)
	})
	h.run(t, `nft 'add table ip slow; add chain ip slow out { type nat hook output priority -100; }; `+
		`add rule ip slow out ip daddr 127.0.0.1 tcp dport 8008 redirect to :8009'`)
	return &requests
}

// testHiddenDataDir hides the data directory from the sandboxed daemon. The health check writable
// must then fail, because it could not see a standby.signal either.
func (d *database) testHiddenDataDir(t *testing.T) {
	const inSandbox = "nsenter --mount --target $(cat /run/quorate.main) "
	primary := d.writes.servedByOwner(t, d.site)
	d.writes.step(t, "the data directory is hidden", func() {
		primary.run(t, inSandbox+"mount -t tmpfs -o mode=0 hidden "+dataDir)
		var headline string
		defer func() { t.Logf("the replica's status begins with: %s", headline) }()
		until(t, "the replica's status names the health check that fails on the primary", func() bool {
			status, _ := d.otherServer(primary).Run("quorate status") // exits with an error during an outage
			headline, _, _ = strings.Cut(status, "\n")
			return strings.HasPrefix(headline, "OUTAGE") &&
				strings.Contains(headline, primary.Name+" is excluded until its role check for the group is known to pass: check writable")
		})
		primary.run(t, inSandbox+"umount "+dataDir)
	})
}

// testWrongDataDirOnReplica checks that the replica reports a wrong data directory. Its role checks
// fail anyway, so the mistake would otherwise show only when the next switchover leaves the VIP down.
func (d *database) testWrongDataDirOnReplica(t *testing.T) {
	replica := d.otherServer(d.writes.servedByOwner(t, d.site))
	replica.run(t, "sed -i 's|^data_dir=.*|data_dir=/var/lib/postgresql|' "+roleScript)
	var status string
	defer func() { t.Logf("the replica's status with a wrong data directory:\n%s", status) }()
	until(t, "the replica's status warns about its data directory", func() bool {
		status, _ = replica.Run("quorate status") // exits with an error if there is a warning
		return strings.HasPrefix(status, "WARNING") && strings.Contains(status, "check postgres") &&
			strings.Contains(status, "data_dir")
	})
	replica.installRoleScript(t)
}

// testWrongScope keeps the script from finding the leader key on both hosts. The status must say so,
// and the VIP must still follow a switchover.
func (d *database) testWrongScope(t *testing.T) {
	d.awaitReplication(t)
	d.wantHealthy(t)
	d.writes.step(t, "the script has a wrong scope", func() {
		for _, h := range d.hosts[:2] {
			h.run(t, "sed -i 's|^leader_key=.*|leader_key=/service/wrong/leader|' "+roleScript)
		}
		primary := d.awaitOwner(t)
		var status string
		defer func() { t.Logf("the primary's status with a wrong scope:\n%s", status) }()
		until(t, "the primary's status warns about the leader key", func() bool {
			status, _ = primary.Run("quorate status") // exits with an error if there is a warning
			return strings.HasPrefix(status, "WARNING") && strings.Contains(status, "/service/wrong/leader")
		})
	}).checkNoFailures(t)
	d.failover(t, "a switchover with a wrong scope", func(owner, other *host) { switchOver(t, owner, other) })
	for _, h := range d.hosts[:2] {
		h.installRoleScript(t)
	}
}

// testStallBeforePromotion stalls Patroni after it has taken the leader key, and before it promotes
// PostgreSQL. Only the health check writable then keeps the VIP away from the read-only server.
func (d *database) testStallBeforePromotion(t *testing.T) {
	d.failover(t, "Patroni stalls for 8 s before the promotion", func(owner, other *host) {
		other.interceptOnce(t, "/usr/lib/postgresql/15/bin/pg_ctl", `[ "$1" = promote ]`,
			"kill -STOP $PPID; sleep 8; kill -CONT $PPID", func() { switchOver(t, owner, other) })
	})
}

// blockConfig takes a file lease on Patroni's configuration, which blocks other processes in open.
const blockConfig = `import fcntl, os, signal
signal.signal(signal.SIGIO, signal.SIG_IGN)
fcntl.fcntl(os.open("/etc/patroni/config.yml", os.O_RDWR), fcntl.F_SETLEASE, fcntl.F_WRLCK)
print("blocked", flush=True)
signal.pause()
`

// testHungMainLoop kills a Patroni that still answers, but no longer renews its leader key. A
// replica is promoted as soon as the key has expired and that Patroni is silent.
func (d *database) testHungMainLoop(t *testing.T) {
	for _, leftOnKey := range []time.Duration{6 * time.Second, 500 * time.Millisecond} {
		var hung *host
		what := fmt.Sprintf("Patroni's main loop hangs, and Patroni is killed %v before its key expires", leftOnKey)
		d.failover(t, what, func(owner, _ *host) {
			hung = owner
			expiry := owner.hangMainLoop(t)
			time.Sleep(time.Until(expiry) - leftOnKey)
			owner.signal(t, "patroni", "KILL")
		})
		hung.signal(t, "block", "KILL")
		hung.start(t, "patroni", startPatroni)
	}
}

// hangMainLoop blocks Patroni's main loop in a reload, and waits until Patroni has missed a renewal
// of its leader key. It returns the time at which the key expires.
func (h *host) hangMainLoop(t *testing.T) time.Time {
	t.Helper()
	h.writeFile(t, "/run/block.py", blockConfig)
	h.run(t, "rm -f /run/log/block")
	h.start(t, "block", "/usr/bin/python3 /run/block.py")
	h.runUntilOK(t, "grep -q blocked /run/log/block")
	h.awaitKeyRenewal(t)
	expiry := time.Now().Add(patroniSetting(t, "ttl"))
	renewals := h.keyRenewals(t)
	h.run(t, "kill -HUP $(cat /run/patroni.main)")
	time.Sleep(patroniSetting(t, "loop_wait") + 5*time.Second)
	if h.keyRenewals(t) != renewals {
		t.Fatal("Patroni renewed its leader key, want its main loop to hang")
	}
	h.run(t, "curl -sf --noproxy '*' http://127.0.0.1:8008/primary")
	return expiry
}

// keyRenewals returns how often Patroni has logged a renewal of its leader key.
func (h *host) keyRenewals(t *testing.T) int {
	t.Helper()
	return strings.Count(h.run(t, "cat /run/log/patroni"), "leader with the lock")
}

func (h *host) awaitKeyRenewal(t *testing.T) {
	t.Helper()
	before := h.keyRenewals(t)
	until(t, "Patroni renews its leader key", func() bool { return h.keyRenewals(t) > before })
}

// testLossOfEtcdAndPatroni kills Patroni at the worst moment: it has lost etcd, and is just about to
// give up retrying. Its leader key is then at its oldest, and PostgreSQL keeps running.
func (d *database) testLossOfEtcdAndPatroni(t *testing.T) {
	untilGivingUp := patroniSetting(t, "loop_wait") + patroniSetting(t, "retry_timeout")
	var dead *host
	d.failover(t, "Patroni loses etcd, and is then killed", func(owner, _ *host) {
		dead = owner
		owner.awaitKeyRenewal(t)
		owner.run(t, `nft 'add table ip etcd; add chain ip etcd out { type filter hook output priority 0; }; `+
			`add rule ip etcd out tcp dport 2379 drop'`)
		time.Sleep(untilGivingUp - time.Second)
		owner.signal(t, "patroni", "KILL")
	})
	dead.run(t, "nft delete table ip etcd")
	dead.start(t, "patroni", startPatroni)
}

// patroniSetting returns a duration from the example's configuration of Patroni.
func patroniSetting(t *testing.T, key string) time.Duration {
	t.Helper()
	text := must.Get(os.ReadFile(examples + "postgresql-patroni.yml"))(t)
	match := regexp.MustCompile(`(?m)^ +` + key + `: (\d+)`).FindSubmatch(text)
	if match == nil {
		t.Fatalf("postgresql-patroni.yml does not set %s", key)
	}
	return must.Get(time.ParseDuration(string(match[1]) + "s"))(t)
}

// failAfterSwitchover injects a fault into the new primary as soon as the old one is its replica.
// The VIP must stay away from that replica until Patroni promotes it again.
func (d *database) failAfterSwitchover(t *testing.T, what string, inject func(*host)) {
	t.Helper()
	var promoted *host
	d.failover(t, "a switchover", func(owner, other *host) {
		promoted = other
		switchOver(t, owner, other)
	})
	d.awaitReplication(t)
	d.failOverFrom(t, "just after a switchover, "+what, promoted, func(owner, _ *host) { inject(owner) })
}
