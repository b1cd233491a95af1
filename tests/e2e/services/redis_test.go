package services

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

const (
	redisPassword = "password-of-the-test"
	redisCLI      = "REDISCLI_AUTH=" + redisPassword + " redis-cli -e "
	redisServer   = "setpriv --reuid redis --regid redis --init-groups " +
		"redis-server /etc/redis/redis.conf --daemonize no --logfile ''"
	// redisPromote runs the before_active hook of redis.yaml by hand.
	redisPromote = "QUORATE_ADDRESSES=10.0.0.200/24 QUORATE_EPOCH=%d redis-role promote 10.0.0.1 10.0.0.2 10.0.0.3"
	// redisDemote runs its backup and fault hooks.
	redisDemote = "QUORATE_ADDRESSES=10.0.0.200/24 redis-role demote"
)

// A redisSite is a site that is set up as in docs/redis.md.
type redisSite struct {
	*site
	writer *client

	mu           sync.Mutex
	acknowledged []string // the members that the writer has added to the set "written"
}

// newRedisSite starts Redis on three hosts, but not quorate.
func newRedisSite(t *testing.T) *redisSite {
	t.Helper()
	s := installRedis(t)
	for _, h := range s.hosts {
		h.startRedis(t)
	}
	return s
}

// installRedis installs the recipe with a password on three hosts, and starts nothing.
func installRedis(t *testing.T) *redisSite {
	t.Helper()
	s := &redisSite{site: newSite(t, "redis.yaml", "redis-server")}
	s.useLongLease(t)
	script := must.Get(os.ReadFile(examples + "redis-role"))(t)
	for _, h := range s.hosts {
		h.installExample(t, "redis.conf")
		h.run(t, `sed -i -E 's/^(requirepass|masterauth) .*/\1 `+redisPassword+`/' /etc/redis/quorate.conf`)
		h.writeFile(t, "/usr/local/bin/redis-role", string(script))
		h.writeFile(t, "/etc/quorate/redis.password", redisPassword+"\n")
		h.run(t, "chmod 755 /usr/local/bin/redis-role && ln -s /usr/local/bin/redis-role /usr/bin/ && "+
			"rm -f /var/lib/redis/dump.rdb && echo 'include /etc/redis/quorate.conf' >>/etc/redis/redis.conf")
	}
	return s
}

// startRedis starts Redis with options that override its configuration file.
func (h *host) startRedis(t *testing.T, options ...string) {
	t.Helper()
	h.start(t, "redis", redisServer+" "+strings.Join(options, " "))
	h.runUntilOK(t, redisCLI+"PING")
}

// stopService stops a service as systemd does, and waits until it has exited.
func (h *host) stopService(t *testing.T, name string) {
	t.Helper()
	h.run(t, fmt.Sprintf("pid=$(cat /run/%s.main); kill $pid; "+
		"timeout 60 tail --pid=$pid --sleep-interval=0.005 -f /dev/null", name))
}

// wantFailure runs a command line that must fail with a message that contains want.
func (h *host) wantFailure(t *testing.T, when, line, want string) {
	t.Helper()
	if out, err := h.Run(line); err == nil || !strings.Contains(out, want) {
		t.Fatalf("%s, `%s` on %s = %q, %v; want an error that contains %q", when, line, h.Name, out, err, want)
	}
}

// restartRedisEmpty crashes Redis and starts it without its data.
func (h *host) restartRedisEmpty(t *testing.T) {
	t.Helper()
	h.signal(t, "redis", "KILL")
	h.run(t, "rm -f /var/lib/redis/dump.rdb")
	h.startRedis(t)
}

// startSandboxedQuorate starts the daemon with the capabilities and the view of the file system that
// the optional systemd sandbox gives it. Its hooks and health checks inherit both.
func (h *host) startSandboxedQuorate(t *testing.T) {
	t.Helper()
	unit := must.Get(os.ReadFile("../../../deploy/systemd/00-sandbox.conf"))(t)
	capabilities := regexp.MustCompile(`(?m)^CapabilityBoundingSet=(.+)`).FindSubmatch(unit)[1]
	boundingSet := strings.NewReplacer("CAP_", ",+", " ", "").Replace(string(capabilities))
	h.writeFile(t, "/run/sandbox", fmt.Sprintf(`set -e
for d in /usr /etc; do mount -o bind,ro $d $d; done
for d in /root /home /tmp /var/tmp; do mount -t tmpfs sandbox $d; done
exec nice -n %d setpriv --no-new-privs --bounding-set -all%s quorate run
`, lab.PackagedNice, strings.ToLower(boundingSet)))
	h.start(t, "quorate", "unshare --mount sh /run/sandbox")
}

// startCluster starts quorate and the writer, and returns the primary once all replicas follow it.
func (s *redisSite) startCluster(t *testing.T) *host {
	t.Helper()
	for _, h := range s.hosts {
		h.startSandboxedQuorate(t)
	}
	next := 0
	s.writer = startClient(t, s.client, 10*time.Millisecond, func() (string, error) {
		next++
		return "", s.write(strconv.Itoa(next))
	})
	s.writer.awaitServer(t, "")
	s.awaitReplicas(t, s.hosts...)
	s.awaitAllNodes(t)
	return s.awaitOwner(t)
}

// write adds a member to the set "written" through the VIP, and records it if Redis acknowledges it.
func (s *redisSite) write(member string) error {
	conn, err := net.DialTimeout("tcp", vip.String()+":6379", 200*time.Millisecond)
	if err != nil {
		return fmt.Errorf("cannot connect to %s", vip)
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	if _, err := fmt.Fprintf(conn, "AUTH %s\r\nSADD written %s\r\n", redisPassword, member); err != nil {
		return err
	}
	replies := bufio.NewScanner(conn)
	for _, want := range []string{"+OK", ":1"} {
		if !replies.Scan() || replies.Text() != want {
			return fmt.Errorf("reply = %q, want %q", replies.Text(), want)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acknowledged = append(s.acknowledged, member)
	return nil
}

// writes returns the writes that have been acknowledged so far.
func (s *redisSite) writes() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.acknowledged)
}

// awaitReplicas waits until the hosts have all writes so far, and returns those writes.
func (s *redisSite) awaitReplicas(t *testing.T, hosts ...*host) []string {
	t.Helper()
	writes := s.writes()
	for _, h := range hosts {
		h.runUntilOK(t, fmt.Sprintf(`[ "$(%s SISMEMBER written %s)" = 1 ]`, redisCLI, writes[len(writes)-1]))
	}
	return writes
}

// checkHasWrites fails the test if Redis on h lacks any of the writes.
func (h *host) checkHasWrites(t *testing.T, when string, writes []string) {
	t.Helper()
	stored := strings.Fields(h.run(t, redisCLI+"SMEMBERS written"))
	lost := slices.DeleteFunc(slices.Clone(writes), func(w string) bool { return slices.Contains(stored, w) })
	if len(lost) > 0 {
		t.Errorf("%s, %s lacks %d of %d acknowledged writes, want none lost: %v",
			when, h.Name, len(lost), len(writes), lost)
	}
}

// standbys returns the hosts other than primary.
func (s *redisSite) standbys(primary *host) []*host {
	return slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return h == primary })
}

// replacePrimary calls do, waits until another host accepts the writes, and returns that host.
func (s *redisSite) replacePrimary(t *testing.T, what string, primary *host, do func()) (next *host) {
	t.Helper()
	s.writer.step(t, what, func() {
		do()
		until(t, what+": another host serves the VIP", func() bool {
			now := lab.Now()
			recent := now.Add(-100 * time.Millisecond)
			owners := lab.Owners(s.probe.TraceBetween(recent, now).Replies, recent, now)
			for _, next = range s.standbys(primary) {
				if slices.Equal(owners, []string{next.Name}) {
					return true
				}
			}
			return false
		})
	})
	return next
}

// handOver is like replacePrimary for a planned move, which must lose no write and demote the
// primary. It first interrupts the replication, so that only the primary has the latest writes.
func (s *redisSite) handOver(t *testing.T, what string, primary *host, do func()) *host {
	t.Helper()
	for _, h := range s.standbys(primary) {
		undo := must.Get(h.DropFrames(lab.Inbound, "ip saddr "+vip.String()+" tcp sport 6379"))(t)
		defer func() { must.Do(t, undo()) }()
	}
	s.writer.awaitServer(t, "")
	next := s.replacePrimary(t, what, primary, do)
	next.checkHasWrites(t, "after "+what, s.writes())
	if _, err := primary.Run("redis-role is-primary"); err == nil {
		t.Errorf("after %s, Redis on the old owner %s is a primary, want a replica", what, primary.Name)
	}
	return next
}

// TestRedis writes through the VIP during the events that docs/redis.md lists.
func TestRedis(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newRedisSite(t)
	primary := s.startCluster(t)

	target := s.standbys(primary)[0]
	primary = s.handOver(t, "a planned move", primary, func() {
		target.runUntilOK(t, "quorate move redis "+target.Name) // fails until its health check passes
	})

	standby := s.standbys(primary)[0]
	const history = redisCLI + "INFO replication | grep master_replid:" // changes in each promotion
	before := primary.run(t, history)
	s.writer.step(t, "a standby reboots and loses its data", func() {
		standby.signal(t, "quorate", "KILL")
		standby.restartRedisEmpty(t)
		standby.startSandboxedQuorate(t)
		s.awaitReplicas(t, s.hosts...)
		s.awaitAllNodes(t)
	})
	if after := primary.run(t, history); after != before {
		t.Errorf("after a standby's reboot, the primary has %q, want %q as before", after, before)
	}

	stopped := primary
	primary = s.handOver(t, "a graceful stop of quorate", primary, func() { stopped.signal(t, "quorate", "TERM") })
	stopped.startSandboxedQuorate(t)
	s.awaitAllNodes(t)

	replicated := s.awaitReplicas(t, s.hosts...)
	dead := primary
	primary = s.replacePrimary(t, "a power loss", primary, func() {
		must.Do(t, dead.Isolate())
		dead.signal(t, "quorate", "KILL")
		dead.signal(t, "redis", "KILL")
	})
	primary.checkHasWrites(t, "after a power loss", replicated)
	s.awaitReplicas(t, s.standbys(dead)...)
}

// TestRedisRestartsEmpty restarts the primary without its data, faster than a health check notices.
func TestRedisRestartsEmpty(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newRedisSite(t)
	primary := s.startCluster(t)
	s.wantHealthy(t)

	replicated := s.awaitReplicas(t, s.hosts...)
	s.replacePrimary(t, "the primary restarts empty", primary, func() { primary.restartRedisEmpty(t) })
	s.awaitReplicas(t, s.hosts...)
	for _, h := range s.hosts {
		h.checkHasWrites(t, "after the primary restarted empty", replicated)
	}
}

// TestRedisHangs suspends the primary, first as briefly as a slow command would, and then for good.
func TestRedisHangs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newRedisSite(t)
	primary := s.startCluster(t)
	s.wantHealthy(t)

	s.writer.step(t, "the primary pauses", func() {
		primary.signal(t, "redis", "STOP")
		time.Sleep(6 * time.Second) // longer than one timeout of a health check, and shorter than three
		primary.signal(t, "redis", "CONT")
	})
	if line, err := primary.Run(`grep '"health check failed" check=primary' /run/log/quorate`); err == nil {
		t.Fatalf("the primary logged %q during a short pause, want its health check to keep passing", line)
	}

	replicated := s.awaitReplicas(t, s.hosts...)
	next := s.replacePrimary(t, "the primary hangs", primary, func() { primary.signal(t, "redis", "STOP") })
	next.checkHasWrites(t, "after the primary hung", replicated)

	primary.signal(t, "redis", "CONT")
	next.runUntilOK(t, "quorate rerun redis --node "+primary.Name)
	s.awaitReplicas(t, s.hosts...)
	for _, h := range s.hosts {
		if line, err := h.Run("grep 'Timeout connecting to the MASTER' /run/log/redis"); err == nil {
			t.Errorf("Redis on %s logged %q, want it to connect to the new primary at once", h.Name, line)
		}
	}
}

// TestRedisPromotesNewestData runs the before_active hook by hand. There is no VIP, so no server
// replicates from another unless the hook arranges it.
func TestRedisPromotesNewestData(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newRedisSite(t)
	n1 := s.hosts[0]
	n2 := s.hosts[1]
	n3 := s.hosts[2]

	n1.run(t, fmt.Sprintf(redisPromote, 1))
	n1.run(t, redisCLI+"SADD written first")
	n2.run(t, fmt.Sprintf(redisPromote, 2))
	n2.checkHasWrites(t, "after the promotion of an empty server", []string{"first"})

	// n1 gets a higher offset than n2, but under an older epoch.
	n2.run(t, redisCLI+"SADD written second")
	n1.run(t, redisCLI+"REPLICAOF NO ONE && "+redisCLI+"SET unreplicated "+strings.Repeat("x", 10000))
	n1.run(t, fmt.Sprintf(redisPromote, 3))
	n1.checkHasWrites(t, "after the promotion of an outdated primary", []string{"first", "second"})

	// Redis refuses SAVE until it has reaped the child process that sent the data to n1.
	n2.runUntilOK(t, redisCLI+"INFO persistence | grep rdb_bgsave_in_progress:0")
	n2.run(t, redisCLI+"SAVE")
	n2.signal(t, "redis", "KILL")
	n1.signal(t, "redis", "KILL")
	n1.runUntilOK(t, "! "+redisCLI+"PING")
	n2.runUntilOK(t, "! "+redisCLI+"PING")
	n1.run(t, redisDemote) // a server that is down is not a primary
	n3.wantFailure(t, "with two servers down", fmt.Sprintf(redisPromote, 99), "only 1 of 3 Redis servers reply")
	n2.startRedis(t)
	n2.wantFailure(t, "with the last primary down and the others restarted", fmt.Sprintf(redisPromote, 99),
		"may have old data")
}

// TestRedisEpochGoesBack restarts the primary from an old snapshot, after a promotion whose epoch
// does not exceed the one in that snapshot. The data of the later promotion must win.
func TestRedisEpochGoesBack(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newRedisSite(t)
	n1 := s.hosts[0]
	n2 := s.hosts[1]
	for _, tt := range []struct {
		name      string
		markOld   string // the command that makes n1 the primary whose snapshot returns
		nextEpoch int
	}{
		{"data of the released script", redisCLI + "REPLICAOF NO ONE && " + redisCLI + "SET quorate:epoch 1207", 5},
		{"a rebuilt cluster", fmt.Sprintf(redisPromote, 1207), 5},
		{"an unchanged epoch", fmt.Sprintf(redisPromote, 20), 20},
	} {
		n1.run(t, tt.markOld)
		n1.run(t, redisCLI+"SADD written 'before-"+strconv.Itoa(tt.nextEpoch)+"'")
		n2.run(t, fmt.Sprintf(redisPromote, tt.nextEpoch))
		write := strings.ReplaceAll(tt.name, " ", "-")
		n2.run(t, redisCLI+"SADD written "+write)

		// The old data also gets the higher offset.
		n1.run(t, redisCLI+"REPLICAOF NO ONE && "+redisCLI+"SET unreplicated "+strings.Repeat("x", 10000))
		n1.runUntilOK(t, redisCLI+"SAVE")
		n1.signal(t, "redis", "KILL")
		n1.startRedis(t)

		n1.run(t, fmt.Sprintf(redisPromote, tt.nextEpoch+1))
		n1.checkHasWrites(t, "with "+tt.name, []string{"before-" + strconv.Itoa(tt.nextEpoch), write})
	}
}

// TestRedisRestartsInPlace runs the stop hook and then before_active on the same host, in the same
// epoch.
func TestRedisRestartsInPlace(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newRedisSite(t)
	n1 := s.hosts[0]
	restart := func(when string) {
		t.Helper()
		n1.run(t, redisDemote)
		n1.run(t, fmt.Sprintf(redisPromote, 7))
		n1.run(t, "redis-role is-primary && redis-role is-synced")
		n1.checkHasWrites(t, when, []string{"first"})
	}
	n1.run(t, fmt.Sprintf(redisPromote, 7))
	n1.run(t, redisCLI+"SADD written first")
	restart("after a restart in place of the only server with data")

	s.hosts[1].run(t, redisCLI+"REPLICAOF 10.0.0.1 6379")
	s.hosts[1].runUntilOK(t, redisCLI+"SMEMBERS written | grep first")
	n1.restartRedisEmpty(t)
	restart("after a restart in place of an empty server")
}

// TestRedisReplicasLeftBehind breaks the replication. That must be reported while the primary
// works, and must not keep the replicas from taking over afterwards.
func TestRedisReplicasLeftBehind(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newRedisSite(t)
	for _, h := range s.hosts {
		h.run(t, "sed -i 's/^max_disconnected=.*/max_disconnected=1/' /usr/local/bin/redis-role")
	}
	primary := s.startCluster(t)
	s.wantHealthy(t)
	replicated := s.awaitReplicas(t, s.hosts...)

	// As with a firewall, the replicas cannot tell that the primary is alive.
	for _, h := range s.standbys(primary) {
		undo := must.Get(h.DropFrames(lab.Inbound, "ip saddr "+vip.String()+" tcp sport 6379"))(t)
		defer func() { must.Do(t, undo()) }()
		h.run(t, redisCLI+"CLIENT KILL TYPE master")
	}
	for _, h := range s.standbys(primary) {
		h.runUntilOK(t, "quorate status | grep 'does not replicate from the primary'")
	}
	primary.runUntilOK(t, "quorate status | grep '^WARNING'")

	// The owner's daemon stays up, so the group moves only to a node whose health checks pass.
	next := s.replacePrimary(t, "Redis dies on the owner", primary, func() { primary.signal(t, "redis", "KILL") })
	next.checkHasWrites(t, "after the failover to a disconnected replica", replicated)
}
