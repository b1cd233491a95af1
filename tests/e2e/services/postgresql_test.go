package services

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

var withPostgreSQL = flag.Bool("postgresql", false,
	"also test the example with PostgreSQL and Patroni, which takes minutes")

// sql runs statements on a new connection to the database at address, and returns the first line of
// the output.
func sql(address string, statements ...string) (string, error) {
	args := []string{"5", "psql", "-XAtq", "-v", "ON_ERROR_STOP=1"}
	for _, s := range statements {
		args = append(args, "-c", s)
	}
	out, err := exec.Command("timeout",
		append(args, "host="+address+" user=app password="+appPassword+" dbname=postgres connect_timeout=2")...).Output()
	first, _, _ := strings.Cut(string(out), "\n")
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		problem, _, _ := strings.Cut(strings.TrimSpace(string(exit.Stderr)), "\n")
		err = fmt.Errorf("%s %s", first, problem)
	}
	return first, err
}

const (
	startEtcd    = `setpriv --reuid etcd --regid etcd --init-groups env $(grep -v '^#' /etc/default/etcd) etcd`
	asPostgres   = `setpriv --reuid postgres --regid postgres --init-groups `
	startPatroni = asPostgres + `env HOME=/var/lib/postgresql patroni /etc/patroni/config.yml`
)

// A database is a site with PostgreSQL on the first two hosts.
type database struct {
	*site
	writes *client           // connects to the VIP; a reply names the host that stored the row
	roles  map[*host]*client // connect to the node addresses; a reply is "primary" or "replica"
}

const (
	patronictl     = "patronictl -c /etc/patroni/config.yml "
	dataDir        = "/var/lib/postgresql/patroni"
	roleScript     = "/usr/local/bin/postgresql-role"
	appPassword    = "password-of-the-test"
	killPostgreSQL = "kill -9 $(head -n 1 " + dataDir + "/postmaster.pid)"
)

// createSchema creates what the test's clients use. They are not superusers, and so need a function
// that tells them the server's name.
const createSchema = `CREATE USER app PASSWORD '` + appPassword + `';
CREATE TABLE written (at timestamptz DEFAULT now());
GRANT INSERT ON written TO app;
CREATE FUNCTION server_name() RETURNS text SECURITY DEFINER RETURN trim(E'\n' FROM pg_read_file('/etc/hostname'));`

// newDatabaseSite installs the example for a version of the etcd API, and starts nothing.
func newDatabaseSite(t *testing.T, api etcdAPI) *site {
	t.Helper()
	tier.Long(t)
	if !*withPostgreSQL {
		t.Skip("this test takes minutes; make services-test runs it")
	}
	s := newSite(t, "postgresql.yaml", "patroni", "etcd", "nft", "curl", "openssl",
		"/usr/lib/postgresql/15/bin/postgres")
	s.followManual(t, api)
	for _, h := range s.hosts[:2] {
		h.installRoleScript(t)
	}
	return s
}

func (h *host) installRoleScript(t *testing.T) {
	t.Helper()
	h.writeFile(t, roleScript, string(must.Get(os.ReadFile(examples+"postgresql-role"))(t)))
	h.run(t, "chmod 755 "+roleScript)
}

// startDatabase starts the example, with startQuorate for the daemons. The test fails if a write
// through the VIP ever reaches a read-only server.
func startDatabase(t *testing.T, s *site, startQuorate func(*host, *testing.T)) *database {
	t.Helper()
	for _, h := range s.hosts {
		h.start(t, "etcd", startEtcd)
		startQuorate(h, t)
	}
	for _, h := range s.hosts[:2] {
		h.writeFile(t, "/etc/hostname", h.Name+"\n")
		h.run(t, "mkdir -p /run/postgresql && chown postgres: /run/postgresql /var/lib/postgresql")
	}
	n1 := s.hosts[0]
	n2 := s.hosts[1]
	time.Sleep(5 * time.Second)
	if early := s.probe.Trace().Replies; len(early) > 0 {
		t.Errorf("%s served the VIP before any host was primary, want the VIP down", early[0].Host)
	}
	n1.start(t, "patroni", startPatroni)
	if first := s.awaitOwner(t); first != n1 {
		t.Fatalf("the VIP is on %s, want it on the primary n1", first.Name)
	}
	d := &database{site: s, roles: map[*host]*client{}}
	until(t, "the primary accepts SQL statements", func() bool {
		_, err := n1.Run(asPostgres + `psql -c "` + createSchema + `"`)
		return err == nil
	})
	n2.start(t, "patroni", startPatroni)
	d.writes = startClient(t, s.client, 100*time.Millisecond, func() (string, error) {
		return sql(vip.String(), "SELECT server_name()", "INSERT INTO written DEFAULT VALUES")
	})
	for _, h := range s.hosts[:2] {
		d.roles[h] = startClient(t, s.client, 300*time.Millisecond, func() (string, error) {
			return sql(h.IPv4.String(), "SELECT CASE WHEN pg_is_in_recovery() THEN 'replica' ELSE 'primary' END")
		})
	}
	t.Cleanup(func() { d.checkNoReadOnlyServer(t) })
	return d
}

func (d *database) checkNoReadOnlyServer(t *testing.T) {
	t.Helper()
	for _, text := range d.writes.since(0).errors {
		if strings.Contains(text, "read-only") {
			t.Errorf("a write through the VIP failed with %q, want the VIP never to lead to a replica", text)
		}
	}
}

// otherServer returns the database host that is not h.
func (d *database) otherServer(h *host) *host { return d.hosts[1-slices.Index(d.hosts, h)] }

// failover calls do, after which the other host must become the primary and hold the VIP. From then
// on, no write through the VIP may reach the old primary.
func (d *database) failover(t *testing.T, what string, do func(owner, other *host)) {
	t.Helper()
	d.awaitReplication(t)
	d.failOverFrom(t, what, d.awaitOwner(t), do)
}

// failOverFrom is like failover, but calls do at once.
func (d *database) failOverFrom(t *testing.T, what string, owner *host, do func(owner, other *host)) {
	t.Helper()
	other := d.otherServer(owner)
	from := lab.Now()
	d.writes.awaitFailover(t, d.site, what, owner, func() { do(owner, other) })
	promoted, ok := d.roles[other].firstReply(from, "primary")
	if !ok {
		t.Fatalf("%s: %s holds the VIP but never reported being the primary", what, other.Name)
	}
	lastServed := from
	for _, a := range d.probe.Trace().Replies {
		if a.Host == owner.Name {
			lastServed = max(lastServed, a.At)
		}
	}
	t.Logf("%s: %s served the VIP for another %v; %s was primary after %v",
		what, owner.Name, lastServed.Sub(from), other.Name, promoted.Sub(from))
	if late, ok := d.writes.firstReply(promoted, owner.Name); ok {
		t.Errorf("%s: the old primary %s accepted a write through the VIP %v after %s was promoted, want none",
			what, owner.Name, late.Sub(promoted), other.Name)
	}
}

// awaitReplication waits until one PostgreSQL server replicates from the other.
func (d *database) awaitReplication(t *testing.T) {
	t.Helper()
	until(t, "one PostgreSQL server replicates from the other", func() bool {
		for _, h := range d.hosts[:2] {
			n, _ := h.Run(asPostgres + `psql -XAtc "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'"`)
			if strings.TrimSpace(n) == "1" {
				return true
			}
		}
		return false
	})
}

// switchOver makes other the primary.
func switchOver(t *testing.T, owner, other *host) {
	t.Helper()
	owner.run(t, patronictl+"switchover --force --candidate "+other.Name+" 2>&1")
}

func TestPostgreSQL(t *testing.T) {
	d := startDatabase(t, newDatabaseSite(t, etcdV2), (*host).startQuorate)
	d.testAccess(t)
	d.failover(t, "a switchover", func(owner, other *host) { switchOver(t, owner, other) })

	d.awaitReplication(t)
	d.wantHealthy(t)
	d.writes.step(t, "PostgreSQL is killed", func() {
		d.awaitOwner(t).run(t, killPostgreSQL)
		time.Sleep(time.Second)
	})

	d.writes.step(t, "quorate is down for 3 s", func() {
		h := d.awaitOwner(t)
		h.signal(t, "quorate", "KILL")
		time.Sleep(3 * time.Second)
		h.startQuorate(t)
	})

	var dead *host
	d.failover(t, "Patroni is killed while its PostgreSQL keeps running", func(owner, _ *host) {
		dead = owner
		owner.signal(t, "patroni", "KILL")
	})
	if replica := dead.run(t, asPostgres+`psql -XAtc "SELECT pg_is_in_recovery()"`); strings.TrimSpace(replica) != "f" {
		t.Errorf("pg_is_in_recovery() on %s = %q after Patroni was killed, want f: this step needs two primaries",
			dead.Name, replica)
	}
	dead.start(t, "patroni", startPatroni)

	d.failover(t, "Patroni is frozen", func(owner, _ *host) {
		dead = owner
		owner.signal(t, "patroni", "STOP")
	})
	next := d.awaitOwner(t)
	dead.signal(t, "patroni", "CONT")
	d.awaitReplication(t)
	if now := d.awaitOwner(t); now != next {
		t.Errorf("the VIP moved back to %s after its Patroni was resumed, want it to stay on %s", now.Name, next.Name)
	}

	d.testEtcdOutage(t)
	d.failover(t, "the host is isolated", func(owner, _ *host) { must.Do(t, owner.Isolate()) })
}

// TestPostgreSQLWithEtcd3 repeats the steps that depend on the leader key, with a current etcd. It
// does not freeze Patroni beyond the key's expiry, which Debian 12's Patroni mishandles with etcd3.
func TestPostgreSQLWithEtcd3(t *testing.T) {
	s := newDatabaseSite(t, etcdV3)
	s.useLongLease(t)
	d := startDatabase(t, s, (*host).startSandboxedQuorate)
	d.testAccess(t)
	d.testSilentPatroni(t)
	d.testWrongScope(t)
	d.testEtcdOutage(t)
	d.testHungMainLoop(t)
	d.failover(t, "the host is isolated", func(owner, _ *host) { must.Do(t, owner.Isolate()) })
}

// testEtcdOutage outlasts the leader key. The primary stays up only if the other Patroni accepts its
// password for the REST API.
func (d *database) testEtcdOutage(t *testing.T) {
	d.writes.step(t, "etcd is killed on all hosts", func() {
		for _, h := range d.hosts {
			h.signal(t, "etcd", "KILL")
		}
		time.Sleep(45 * time.Second)
	}).checkNoFailures(t)
	for _, h := range d.hosts {
		h.start(t, "etcd", startEtcd)
	}
	time.Sleep(15 * time.Second)
}

// firstReply returns the time of the first reply from server to a request that was sent at or after
// from.
func (c *client) firstReply(from lab.Instant, server string) (lab.Instant, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.replies {
		if r.sent >= from && r.err == nil && r.server == server {
			return r.at, true
		}
	}
	return 0, false
}
