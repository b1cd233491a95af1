package services

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/tier"
)

// asPrimary starts Redis as before the setup, instead of as a replica of the VIP.
const asPrimary = "--replicaof no one --repl-diskless-sync-delay 1"

// restartRedis restarts Redis from its snapshot, as the setup does.
func (h *host) restartRedis(t *testing.T) {
	t.Helper()
	h.stopService(t, "redis")
	h.startRedis(t)
}

// redis runs a command on the host's Redis, and returns the reply.
func (h *host) redis(t *testing.T, command string) string {
	t.Helper()
	return strings.TrimSpace(h.run(t, redisCLI+command))
}

// follow makes Redis on h a replica of the one on primary, and waits until it has synchronized.
func (h *host) follow(t *testing.T, primary *host) {
	t.Helper()
	h.redis(t, "REPLICAOF "+primary.IPv4.String()+" 6379")
	h.runUntilOK(t, redisCLI+"INFO replication | grep master_link_status:up")
}

// resetRedis starts an empty primary on every host.
func (s *redisSite) resetRedis(t *testing.T) {
	t.Helper()
	for _, h := range s.hosts {
		h.run(t, "[ ! -e /run/redis.main ] || kill -KILL -$(cat /run/redis.main) || true")
	}
	for _, h := range s.hosts {
		h.run(t, "rm -f /var/lib/redis/dump.rdb")
		h.startRedis(t, asPrimary)
	}
}

// addLargeData writes a value of each type, with elements in the given order, and enough keys for
// several pages of a SCAN.
func (h *host) addLargeData(t *testing.T, order string) {
	t.Helper()
	h.redis(t, `EVAL "for i = `+order+` do
		redis.call('SET', 'key' .. i, i)
		redis.call('SADD', 'set', 'member' .. i)
		redis.call('HSET', 'hash', 'field' .. i, i)
		redis.call('ZADD', 'zset', i, 'member' .. i)
	end" 0`)
	h.redis(t, "RPUSH list a b")
	h.redis(t, "XADD stream 1-1 field value")
}

// TestRedisKeepsExistingData runs the first promotion on n1, with data from before the setup.
func TestRedisKeepsExistingData(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := installRedis(t)
	n1, n2, n3 := s.hosts[0], s.hosts[1], s.hosts[2]
	restartAll := func(t *testing.T) {
		for _, h := range s.hosts {
			h.restartRedis(t)
		}
	}
	// n3 is the primary, n2 has all its writes, and n1 lacks the last one.
	replicateWithLag := func(t *testing.T) {
		n1.follow(t, n3)
		n2.follow(t, n3)
		n3.redis(t, "SET order old")
		n1.runUntilOK(t, redisCLI+"GET order | grep old")
		n1.run(t, redisDemote)
		n3.redis(t, "SET order kept")
	}
	for _, tt := range []struct {
		name    string
		prepare func(t *testing.T)
		read    string // a command whose reply must contain "kept"
	}{
		{"on another host", func(t *testing.T) {
			n2.redis(t, "SET order kept")
			restartAll(t)
		}, "GET order"},
		{"on the new owner, while an empty server has a higher offset", func(t *testing.T) {
			n1.redis(t, "SET order kept")
			n3.follow(t, n2)
			n2.redis(t, "SET deleted 1")
			n2.redis(t, "DEL deleted")
			restartAll(t)
		}, "GET order"},
		{"in another database", func(t *testing.T) {
			n2.redis(t, "-n 11 SET order kept")
			restartAll(t)
		}, "-n 11 GET order"},
		{"only a function", func(t *testing.T) {
			n2.redis(t, "FUNCTION LOAD '#!lua name=kept\nredis.register_function(\"f\", function() end)'")
			restartAll(t)
		}, "FUNCTION LIST"},
		{"a running primary with replicas", replicateWithLag, "GET order"},
		{"a restarted primary with replicas", func(t *testing.T) {
			replicateWithLag(t)
			restartAll(t)
		}, "GET order"},
		{"a promoted replica and its former primary", func(t *testing.T) {
			n1.redis(t, "SET order old")
			n2.follow(t, n1)
			n1.run(t, redisCLI+"REPLICAOF 10.0.0.200 6379")
			n2.redis(t, "REPLICAOF NO ONE")
			n2.redis(t, "SET order kept")
		}, "GET order"},
		{"copies without a common history", func(t *testing.T) {
			n2.addLargeData(t, "1, 25000")
			n3.addLargeData(t, "25000, 1, -1")
			n2.redis(t, "SET order kept")
			n3.redis(t, "SET order kept")
			restartAll(t)
		}, "GET order"},
		{"marked by hand", func(t *testing.T) {
			n2.redis(t, "MSET order kept quorate:epoch 1")
			n3.redis(t, "SET order unwanted")
			restartAll(t)
		}, "GET order"},
		{"an empty server has marks", func(t *testing.T) {
			n1.redis(t, "MSET quorate:generation 3 quorate:epoch 9 quorate:promotions 4")
			n2.redis(t, "SET order kept")
			restartAll(t)
		}, "GET order"},
		{"a failover after FLUSHALL", func(t *testing.T) {
			n3.run(t, fmt.Sprintf(redisPromote, 1))
			n3.redis(t, "FLUSHALL")
			replicateWithLag(t)
			n2.runUntilOK(t, redisCLI+"GET order | grep kept")
			n3.stopService(t, "redis")
		}, "GET order"},
		{"a primary that has lost its marks and its statistics", func(t *testing.T) {
			restartAll(t)
			n2.redis(t, "REPLICAOF NO ONE")
			n2.redis(t, "SET order kept")
			n2.redis(t, "CONFIG RESETSTAT")
			n2.run(t, "redis-role is-synced")
		}, "GET order"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s.resetRedis(t)
			tt.prepare(t)
			n1.run(t, fmt.Sprintf(redisPromote, 2)+" && redis-role is-primary")
			if got := n1.redis(t, tt.read); !strings.Contains(got, "kept") {
				t.Errorf("after the promotion, %s on n1 = %q, want the existing data, \"kept\"", tt.read, got)
			}
		})
	}
}

// TestRedisRefusesToEraseData checks that every host's promotion fails, and changes no data, while
// it is not certain which data to keep.
func TestRedisRefusesToEraseData(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := installRedis(t)
	n1, n2, n3 := s.hosts[0], s.hosts[1], s.hosts[2]
	const different = "10.0.0.2 10.0.0.3 have different data"
	for _, tt := range []struct {
		name    string
		prepare func(t *testing.T)
	}{
		{"different values", func(*testing.T) {}},
		{"different numbers of keys", func(t *testing.T) { n3.redis(t, "-n 1 SET other 1") }},
		{"a replica that was promoted while its primary went on", func(t *testing.T) {
			n3.follow(t, n2)
			n3.redis(t, "REPLICAOF NO ONE")
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s.resetRedis(t)
			tt.prepare(t)
			for _, h := range []*host{n2, n3} {
				h.redis(t, "HSET order host "+h.Name)
			}
			n1.wantFailure(t, "before the restart", fmt.Sprintf(redisPromote, 1), different)
			for _, h := range s.hosts {
				h.restartRedis(t)
			}
			for _, h := range s.hosts {
				h.wantFailure(t, "after the restart", fmt.Sprintf(redisPromote, 1), different)
			}
			for _, h := range []*host{n2, n3} {
				if got := h.redis(t, "HGET order host"); got != h.Name {
					t.Errorf("after the refusals, Redis on %s has %q, want its own data, %q", h.Name, got, h.Name)
				}
			}
		})
	}

	t.Run("the server with the data is down", func(t *testing.T) {
		s.resetRedis(t)
		n3.redis(t, "SADD written first")
		n3.stopService(t, "redis")
		n1.wantFailure(t, "with two empty primaries", fmt.Sprintf(redisPromote, 1), "start the others")
		n1.restartRedis(t)
		n2.restartRedis(t)
		n1.wantFailure(t, "with two empty replicas", fmt.Sprintf(redisPromote, 1), "start the others")
		n3.startRedis(t)
		n1.run(t, fmt.Sprintf(redisPromote, 1))
		n1.checkHasWrites(t, "after the server has joined", []string{"first"})
	})

	t.Run("a primary with data joins later", func(t *testing.T) {
		s.resetRedis(t)
		n1.run(t, fmt.Sprintf(redisPromote, 1))
		n1.redis(t, "SADD written first")
		n3.stopService(t, "redis")
		n3.startRedis(t, asPrimary)
		n3.redis(t, "SADD written own")
		for _, line := range []string{redisDemote, "redis-role is-synced", fmt.Sprintf(redisPromote, 2)} {
			n3.wantFailure(t, "with other data behind the VIP", line, "data from before the setup")
		}
		n2.run(t, fmt.Sprintf(redisPromote, 2))
		n2.checkHasWrites(t, "after a move", []string{"first"})
		n3.run(t, "redis-role is-primary")
		n3.checkHasWrites(t, "after a move between the others", []string{"own"})
	})
}

// TestRedisSetup starts a cluster on hosts of which one has data, and has not restarted its Redis.
func TestRedisSetup(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, servers := range map[string]int{"three hosts": 3, "two hosts and a witness": 2} {
		t.Run(name, func(t *testing.T) {
			s := installRedis(t)
			members := s.hosts[:servers]
			for _, witness := range s.hosts[servers:] {
				witness.run(t, "echo 'role: witness' >>/etc/quorate/quorate.yaml")
				for _, h := range s.hosts {
					h.run(t, "sed -i '/before_active/s/, 10.0.0.3//' /etc/quorate/quorate.yaml")
				}
			}
			for _, h := range members {
				if h.Name == "n2" {
					h.startRedis(t, asPrimary)
					h.redis(t, "SADD written existing")
				} else {
					h.startRedis(t)
				}
			}
			s.startQuorate(t)
			members[0].runUntilOK(t, "timeout 2 env "+redisCLI+"-h "+vip.String()+" SADD written new")
			s.awaitAllNodes(t)
			for _, h := range members {
				h.runUntilOK(t, redisCLI+"SMEMBERS written | grep new")
				h.checkHasWrites(t, "after the setup", []string{"existing"})
			}
		})
	}
}

// TestRedisNeedsPassword checks that the example does not run as it is shipped, and that the LAN
// needs the password once it is set.
func TestRedisNeedsPassword(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := installRedis(t)
	n1, n2 := s.hosts[0], s.hosts[1]
	n1.startRedis(t)
	n2.wantFailure(t, "without the password", "redis-cli -e -h 10.0.0.1 REPLICAOF NO ONE", "NOAUTH")

	n2.installExample(t, "redis.conf")
	n2.wantFailure(t, "with the placeholder", "timeout 10 "+redisServer, "REPLACE THESE WORDS WITH A PASSWORD")

	n2.run(t, "sed -i -E '/^(requirepass|masterauth)/d' /etc/redis/quorate.conf && "+
		"sed -i 's/^protected-mode .*/protected-mode no/' /etc/redis/redis.conf")
	n2.startRedis(t)
	n1.wantFailure(t, "with the password lines deleted", "redis-cli -e -h 10.0.0.2 PING", "protected mode")
}
