package services

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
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
const roleCheckDetection = 14 * time.Second

func TestPostgreSQLWithSilentPatroni(t *testing.T) {
	s := newDatabaseSite(t)
	s.useLongLease(t)
	d := startDatabase(t, s, (*host).startQuorate)
	d.testSilentPatroni(t)
	d.testSlowChecks(t)
	d.testLossOfEtcdAndPatroni(t)
	d.failAfterSwitchover(t, "the host is isolated", func(h *host) { must.Do(t, h.Isolate()) })
}

func TestPostgreSQLInSandbox(t *testing.T) {
	s := newDatabaseSite(t)
	s.useLongLease(t)
	d := startDatabase(t, s, (*host).startSandboxedQuorate)
	d.testSilentPatroni(t)
	d.testSlowChecks(t)
	d.testHiddenDataDir(t)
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
		time.Sleep(roleCheckDetection - silence)
		primary.run(t, patronictl+"resume --wait")
	})
	d.wantNoOutage(t, "Patroni stalls for 8 s", func(primary *host) {
		primary.signal(t, "patroni", "STOP")
		time.Sleep(silence)
		primary.signal(t, "patroni", "CONT")
		time.Sleep(roleCheckDetection - silence)
	})
}

// slowGrep replaces grep, which the health check writable runs. If slowRunRequest exists, one run
// removes that file and hangs.
const (
	slowRunRequest = "/run/postgresql/slow"
	slowGrep       = `#!/bin/sh
if [ "$QUORATE_CHECK" = writable ] && [ -e ` + slowRunRequest + ` ]; then
	rm ` + slowRunRequest + `
	sleep 10
fi
exec /usr/bin/grep.real "$@"
`
)

func (d *database) testSlowChecks(t *testing.T) {
	d.wantNoOutage(t, "one run of the health check writable hangs", func(primary *host) {
		primary.writeFile(t, "/usr/bin/grep.slow", slowGrep)
		primary.run(t, "cd /usr/bin && cp grep grep.real && chmod 755 grep.slow && mv grep.slow grep")
		primary.run(t, asPostgres+"touch "+slowRunRequest)
		primary.runUntilOK(t, "test ! -e "+slowRunRequest)
		time.Sleep(3 * time.Second)
		primary.run(t, "mv /usr/bin/grep.real /usr/bin/grep")
	})
	d.wantNoOutage(t, "Patroni answers in 0.9 s", func(primary *host) {
		delayed := primary.delayPatroni(t, 900*time.Millisecond)
		time.Sleep(roleCheckDetection + 2*time.Second)
		primary.run(t, "nft delete table ip slow")
		if n := delayed.Load(); n < 12 {
			t.Errorf("%d runs of the health check primary were delayed, want more than its fall of 11", n)
		}
	})
}

// delayPatroni redirects the health checks to a proxy that returns Patroni's status code after the
// given time, until the nftables table "slow" is deleted. The result counts the requests for /primary.
func (h *host) delayPatroni(t *testing.T, delay time.Duration) *atomic.Int32 {
	t.Helper()
	var requests atomic.Int32
	h.serve(t, "127.0.0.1:8009", func(w http.ResponseWriter, r *http.Request) {
		due := time.After(delay)
		if r.URL.Path == "/primary" {
			requests.Add(1)
		}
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

// testLossOfEtcdAndPatroni kills Patroni at the worst moment: it has lost etcd, and is just about to
// give up retrying. Its leader key is then at its oldest, and PostgreSQL keeps running.
func (d *database) testLossOfEtcdAndPatroni(t *testing.T) {
	untilGivingUp := patroniSetting(t, "loop_wait") + patroniSetting(t, "retry_timeout")
	var dead *host
	d.failover(t, "Patroni loses etcd, and is then killed", func(owner, _ *host) {
		dead = owner
		const countRenewals = "grep -c 'leader with the lock' /run/log/patroni"
		renewals := owner.run(t, countRenewals)
		until(t, "Patroni renews its leader key", func() bool { return owner.run(t, countRenewals) != renewals })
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

// failAfterSwitchover injects a fault into the new primary while the health check primary still
// counts as passing on the old one, which is now a replica. The VIP must stay away from that replica
// until Patroni promotes it again.
func (d *database) failAfterSwitchover(t *testing.T, what string, inject func(*host)) {
	t.Helper()
	const attempts = 3 // on a busy machine, the switchover can outlast the health check's tolerance
	for range attempts {
		var demoted *host
		d.failover(t, "a switchover", func(owner, other *host) {
			demoted = owner
			switchOver(t, owner, other)
		})
		d.awaitReplication(t)
		if failing := demoted.failingRoleChecks(t); slices.Contains(failing, "primary") {
			t.Logf("%s already fails the role checks %q; repeating the switchover", demoted.Name, failing)
			continue
		}
		d.failOverFrom(t, "just after a switchover, "+what, d.otherServer(demoted), func(owner, _ *host) { inject(owner) })
		return
	}
	t.Fatalf("after %d switchovers, the health check primary always failed before the old primary was a replica", attempts)
}

// failingRoleChecks returns the role checks that fail on a standby.
func (h *host) failingRoleChecks(t *testing.T) []string {
	t.Helper()
	out, _ := h.Run("quorate status --json") // a warning is not an error here
	var status struct {
		VIPs []struct {
			OtherRole []string `json:"other_role"`
		}
	}
	if err := json.Unmarshal([]byte(out), &status); err != nil || len(status.VIPs) != 1 {
		t.Fatalf("quorate status --json on %s = %q (%v), want one group", h.Name, out, err)
	}
	return status.VIPs[0].OtherRole
}
