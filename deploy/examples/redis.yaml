# The VIP is on the Redis primary, and quorate promotes a replica before the VIP moves. All three
# nodes run Redis (redis.conf) and have the script redis-role. This file is the same on all nodes
# except for node and address. docs/redis.md describes the setup and the failure scenarios.
cluster: prod
node: n1
address: 10.0.0.1:7950
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
key_file: /etc/quorate/cluster.key

# The timeouts are long, so that a slow command or a busy host does not replace the primary.
checks:
  # Fails while Redis is down, and after a restart until it has synchronized with the primary.
  # Also fails on a replica that has long been disconnected from a working primary.
  synced:
    command: [/usr/local/bin/redis-role, is-synced]
    interval: 3s
    timeout: 2500ms
    rise: 1
  # Moves the group if Redis restarts on the owner, because Redis always starts as a replica.
  primary:
    command: [/usr/local/bin/redis-role, is-primary]
    interval: 3s
    timeout: 2500ms
    owner_only: true
    start_period: 4s

vips:
  redis:
    addresses: [10.0.0.200/24]
    checks: [synced, primary]
    when_all_fail: keep             # at the first start, synced fails on every node
    hooks:
      before_active: [/usr/local/bin/redis-role, promote, 10.0.0.1, 10.0.0.2, 10.0.0.3]
      backup: [/usr/local/bin/redis-role, demote]
      fault: [/usr/local/bin/redis-role, demote]
      stop: [/usr/local/bin/redis-role, await-successor]
      timeout: 1m                   # must be long enough for a full synchronization
