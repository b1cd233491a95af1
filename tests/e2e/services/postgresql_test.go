package services

import (
	"errors"
	"flag"
	"fmt"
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
	"also try the example with PostgreSQL and Patroni, which takes minutes")

// sql asks the database at an address as a client does, on a connection of its own, and returns the
// first line of the answer.
func sql(address string, statements ...string) (string, error) {
	args := []string{"5", "psql", "-XAtq", "-v", "ON_ERROR_STOP=1"}
	for _, s := range statements {
		args = append(args, "-c", s)
	}
	out, err := exec.Command("timeout",
		append(args, "host="+address+" user=postgres password=change-me dbname=postgres connect_timeout=2")...).Output()
	first, _, _ := strings.Cut(string(out), "\n")
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		problem, _, _ := strings.Cut(strings.TrimSpace(string(exit.Stderr)), "\n")
		err = fmt.Errorf("%s %s", first, problem)
	}
	return first, err
}

const (
	startEtcd = `setpriv --reuid etcd --regid etcd --init-groups env $(grep -v '^#' /etc/default/etcd) ETCD_NAME=$(hostname) ` +
		`ETCD_DATA_DIR=/var/lib/etcd/default etcd`
	asPostgres   = `setpriv --reuid postgres --regid postgres --init-groups `
	startPatroni = asPostgres + `env HOME=/var/lib/postgresql patroni /etc/patroni/config.yml`
)

// A database is the site with PostgreSQL on the first two hosts.
type database struct {
	*site
	writes *client           // through the address; who is the host that took the row
	roles  map[*host]*client // asked at the host's own address; who is "primary" or "replica"
}

const patronictl = "patronictl -c /etc/patroni/config.yml "

func newDatabase(t *testing.T) *database {
	t.Helper()
	s := newSite(t, "postgresql.yaml", "patroni", "etcd", "postgres")
	for _, h := range s.hosts {
		h.example(t, "postgresql-etcd.env")
		h.start(t, "etcd", startEtcd)
	}
	s.startQuorate(t)
	for _, h := range s.hosts[:2] {
		h.put(t, "/etc/hostname", h.Name+"\n")
		h.example(t, "postgresql-patroni.yml")
		h.run(t, "mkdir -p /run/postgresql && chown postgres: /run/postgresql /var/lib/postgresql")
	}
	n1 := s.hosts[0]
	n2 := s.hosts[1]
	time.Sleep(5 * time.Second)
	if early := s.probe.Trace().Replies; len(early) > 0 {
		t.Errorf("%s answered for the address before there was a primary", early[0].Host)
	}
	n1.start(t, "patroni", startPatroni)
	if first := s.answers(t); first != n1 {
		t.Fatalf("the address is on %s", first.Name)
	}
	d := &database{site: s, roles: map[*host]*client{}}
	until(t, "the primary takes SQL", func() bool {
		_, err := n1.Run(asPostgres + `psql -c "CREATE TABLE written (at timestamptz DEFAULT now())"`)
		return err == nil
	})
	n2.start(t, "patroni", startPatroni)
	d.writes = ask(t, s.client, 100*time.Millisecond, func() (string, error) {
		return sql(vip.String(), "SELECT trim(E'\n' FROM pg_read_file('/etc/hostname'))",
			"INSERT INTO written DEFAULT VALUES")
	})
	for _, h := range s.hosts[:2] {
		d.roles[h] = ask(t, s.client, 300*time.Millisecond, func() (string, error) {
			return sql(h.IPv4.String(), "SELECT CASE WHEN pg_is_in_recovery() THEN 'replica' ELSE 'primary' END")
		})
	}
	return d
}

// failover does something to the primary's host, after which the other one is to be primary and
// have the address. Once that is primary, nobody may have written through the address to the
// earlier one.
func (d *database) failover(t *testing.T, what string, do func(owner, other *host)) {
	t.Helper()
	d.paired(t)
	owner := d.answers(t)
	other := d.hosts[1-slices.Index(d.hosts, owner)]
	from := lab.Now()
	d.writes.movesFrom(t, d.site, what, owner, func() { do(owner, other) })
	promoted, ok := d.roles[other].first(from, "primary")
	if !ok {
		t.Fatalf("%s: %s has the address and is not primary", what, other.Name)
	}
	gone := from
	for _, a := range d.probe.Trace().Replies {
		if a.Host == owner.Name {
			gone = max(gone, a.At)
		}
	}
	t.Logf("%s: %s answered for %v more; %s was primary after %v",
		what, owner.Name, gone.Sub(from), other.Name, promoted.Sub(from))
	if late, ok := d.writes.first(promoted, owner.Name); ok {
		t.Errorf("%s: %s took a row through the address %v after %s was primary",
			what, owner.Name, late.Sub(promoted), other.Name)
	}
}

// paired waits until one member follows the other.
func (d *database) paired(t *testing.T) {
	t.Helper()
	until(t, "one member follows the other", func() bool {
		for _, h := range d.hosts[:2] {
			if n, _ := h.Run(asPostgres +
				`psql -XAtc "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'"`); strings.TrimSpace(n) == "1" {
				return true
			}
		}
		return false
	})
	out, _ := d.hosts[0].Run(patronictl + "list")
	t.Log(out)
}

func TestPostgreSQL(t *testing.T) {
	tier.Long(t)
	if !*withPostgreSQL {
		t.Skip("it takes minutes; make services-test does it")
	}
	d := newDatabase(t)
	d.failover(t, "a switchover", func(owner, other *host) {
		owner.run(t, patronictl+"switchover --force --candidate "+other.Name+" 2>&1")
	})

	d.paired(t)
	d.wantHealthy(t)
	d.writes.step(t, "PostgreSQL is dead", func() {
		d.answers(t).run(t, "kill -9 $(head -n 1 /var/lib/postgresql/patroni/postmaster.pid)")
		time.Sleep(time.Second)
	})

	d.writes.step(t, "quorate is dead for 3 s", func() {
		h := d.answers(t)
		h.signal(t, "quorate", "KILL")
		time.Sleep(3 * time.Second)
		h.startQuorate(t)
	})

	var dead *host
	d.failover(t, "Patroni is dead, and its PostgreSQL lives", func(owner, _ *host) {
		dead = owner
		owner.signal(t, "patroni", "KILL")
	})
	if replica := dead.run(t, asPostgres+`psql -XAtc "SELECT pg_is_in_recovery()"`); strings.TrimSpace(replica) != "f" {
		t.Errorf("%s is no primary any more: there were no two", dead.Name)
	}
	dead.start(t, "patroni", startPatroni)

	d.failover(t, "Patroni is frozen", func(owner, _ *host) { dead = owner; owner.signal(t, "patroni", "STOP") })
	next := d.answers(t)
	dead.signal(t, "patroni", "CONT")
	d.paired(t)
	if now := d.answers(t); now != next {
		t.Errorf("%s was frozen, and has taken the address back from %s", now.Name, next.Name)
	}

	d.writes.step(t, "etcd is dead on all hosts", func() {
		for _, h := range d.hosts {
			h.signal(t, "etcd", "KILL")
		}
		time.Sleep(45 * time.Second)
	}).nothingFailed(t)
	for _, h := range d.hosts {
		h.start(t, "etcd", startEtcd)
	}
	time.Sleep(15 * time.Second)

	d.failover(t, "the host is cut off", func(owner, _ *host) { must.Do(t, owner.Isolate()) })
}

// first returns when somebody served the client first, of the questions that were asked from an
// instant on.
func (c *client) first(from lab.Instant, who string) (lab.Instant, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.replies {
		if r.asked >= from && r.err == nil && r.who == who {
			return r.at, true
		}
	}
	return 0, false
}
