# A quorate configuration with every key, its description, its default and its limits.
# Keys that are set to their default can be omitted. Keys that are commented out have no default,
# or are alternatives to another key. A minimal file needs only cluster, peers, key_file, and vips
# with the addresses of one group.

# The name of the cluster. Nodes with a different cluster name are rejected. The kernel fence is
# also named after it. (required; the same on every node)
cluster: prod

# The name of this node, as shown in commands and logs. A name stays reserved for the instance (data
# directory) that first used it. (unique in the cluster; default: the hostname)
node: n1

# The node address: the IP address and port (TCP and UDP, by default 7950) on which this node
# listens for other nodes. (an entry of peers and an address of this host; not a VIP; default: the
# entry of peers that belongs to this host)
address: 10.0.0.1:7950

# The addresses of all nodes, including this one. They are used to form the cluster and later to
# find it. The default port is 7950. Two nodes need a witness, because one of two is not a majority.
# (required; 1 to 128 entries, but to form a cluster at most 7, and 2 only with a witness; all IPv4
# or all IPv6; no hostnames)
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]

# A second network between the nodes. The cluster keeps working if either network fails. (contains
# one address of this host, and no entry of peers; not with bgp)
# second_network: 10.1.0.0/24

# The witness token of a shared witness, which provides the third vote in a cluster of two nodes.
# Adding or deleting this key needs a restart. (the token that quorate witness prints)
# witness: 198.51.100.7:7950/copdsqhgjnkjc4rardm2bv2bmiaqeayeaudaocajbifqy6jodxyq

# The file with the cluster key, created by quorate keygen. The gossip encryption key and the mutual
# TLS certificates are derived from it. (required; readable only by its owner)
key_file: /etc/quorate/cluster.key

# Your own certificates for the TCP port. key_file is still required for UDP traffic. (all three
# keys are required; default: derived from key_file)
# tls:
#   # The CA certificates that verify the other nodes. (required)
#   ca: /etc/quorate/ca.pem
#   # This node's certificate. (required)
#   cert: /etc/quorate/n1.pem
#   # This node's private key. (required)
#   key: /etc/quorate/n1.key

# The BGP sessions over which groups with announce: bgp are announced. (default: BGP is disabled)
# bgp:
#   # The autonomous system (AS) number of this host. (required; 1 to 2^32-1; different from the
#   # neighbors' AS number)
#   as: 64512
#   # The BGP neighbors. Each receives routes for the VIPs of its own address family. (required)
#   neighbors: [10.0.0.254]
#   # The source address of the BGP sessions. Set it if another program already has a session from
#   # the default address. (at most one per address family; default: chosen by the kernel)
#   source: [10.0.0.11]
#   # The TCP MD5 password of the BGP sessions (RFC 2385). (default: none)
#   password: secret

# The directory for persistent state: the instance ID, the Raft log and votes, and the longest lease
# that this node has confirmed. (must persist across reboots; not shared between hosts; default:
# /var/lib/quorate)
data_dir: /var/lib/quorate

# Lets a reinstalled or removed host rejoin without an operator. A node with an empty data_dir then
# forms a new cluster only if data_dir contains the file allow-bootstrap. (the same on every node;
# default: false)
# auto_rejoin: false

# The role of this node. A witness votes but never holds a VIP. (member or witness; default: member)
role: member

# The protocol that elects the owner of each group. With vrrp, the node is a standalone VRRP router
# and split brain is possible. (raft or vrrp; default: raft)
election: raft

# How the kernel stops this host from using a VIP when its lease expires: with a BPF packet filter,
# or with address lifetimes, which give a weaker guarantee. (bpf or lifetime; default: bpf)
fence: bpf

# How long an unreachable owner may keep its VIPs, and therefore the approximate failover time. An
# owner that is paused for longer than lease minus renew can lose its VIPs. On virtual machines, use
# 3s with renew: 250ms. (50ms to 30s; at least 3s with fence: lifetime; default: 250ms, or 3s with
# fence: lifetime)
lease: 250ms

# The interval between lease renewals, and between the heartbeats of all nodes. (5ms to 15s; at most
# half of lease; default: a quarter of lease)
# renew: 80ms

# Groups whose VIPs this host may use as source addresses without owning them, as an LVS direct
# routing real server or a transparent proxy does. The fence blocks all other VIPs that the host
# does not own. (group names)
speaks_for: []

# The Unix socket of the local API. It has mode 0660, and belongs to the group quorate if that
# exists. (at most 107 bytes; default: /run/quorate/quorate.sock)
socket: /run/quorate/quorate.sock

# The listen address for metrics, health endpoints and the read-only API, which are served without
# encryption or authentication. (an address of this host, not a VIP; 0.0.0.0 is accepted with a
# warning)
# http: 127.0.0.1:7951

# A named pipe that receives one line, in keepalived's notify format, for each state change of a
# group on this node.
# fifo: /run/quorate/notify.fifo

# Logging settings. Logs go to the journal under systemd, and otherwise to standard error.
log:
  # The minimum level of logged messages. (debug, info, warn or error; default: info)
  level: info
  # The log format: key=value pairs, or one JSON object per line. (text or json; default: text)
  format: text

# The VIP groups, by name. The cluster takes them from the file of the node that forms it. After
# that, change them with quorate apply. (required)
vips:
  web:
    # The VIPs of the group, each with the prefix length of its subnet. They always move together.
    # Adding or removing one does not interrupt the others. (required; at least one; each in only
    # one group; with vrrp, no more than fit in one advert per address family)
    # Each entry may also be a mapping, {address: …, interface: …}:
    #   address: The VIP, with the prefix length of its subnet. (required)
    #   interface: The interface for this VIP. (not lo; default: the group's interface)
    #   scope: The scope of the address, as in ip-address(8). (global, site, link or host; IPv4
    #   only; default: global)
    #   label: The address label, which ifconfig shows as an interface alias. (IPv4 only; INTERFACE
    #   or INTERFACE:TEXT, at most 15 bytes; default: the interface name)
    #   noprefixroute: Do not add a route for the VIP's subnet. (default: false)
    #   permanent: Add the VIP without a lifetime and, for IPv6, as a preferred instead of a
    #   deprecated address. (requires fence: bpf; default: false)
    #   advertise: Whether VRRP adverts list this VIP. false is equivalent to keepalived's
    #   virtual_ipaddress_excluded. (requires vrrp; at least one VIP per address family must be
    #   advertised; default: true)
    addresses: [10.0.0.200/24, "fe80::200/64", "2001:db8::200/64"]
    # The interface for the VIPs. Omit it if the interface names differ between hosts. (not lo;
    # required for link-local addresses; default: the interface whose subnet contains the VIP)
    interface: eth0
    # How a new owner is chosen: the Raft leader, the node with the highest priority, or the least
    # loaded node. (leader, priority or spread; default: leader)
    placement: leader
    # The priority of each node, by node name. With placement: priority, the highest is preferred.
    # With any placement, a node with priority 0 never owns the group. (0 to 254; default: 100 on
    # every node)
    # priority: {n1: 150, n2: 100}
    # Failback: whether a preferred node takes the group from a healthy owner. A duration enables
    # preemption once that node has been eligible for so long, or so long after its weighted health
    # check has recovered. With election: vrrp the default is true. (up to 1h; not with placement:
    # leader; default: false)
    preempt: false
    # The load that this group adds to its owner, for placement: spread. (1 to 1000; default: 1)
    weight: 1
    # Anti-affinity: groups to keep on a different node than this group, if another node is
    # available. (other groups in the file, each listed once)
    apart: []
    # Affinity: groups to keep on the same node as this group. They fail over together. (other
    # groups in the file, with the same placement and preempt)
    together: []
    # The health checks that a node must pass to own the group. (names defined under checks, each
    # listed once)
    checks: [page]
    # Additional interfaces whose link must be up for a node to own the group. (not lo)
    # Each entry may also be a mapping, {name: …, weight: …}:
    #   name: The interface to track. (required; not lo)
    #   weight: The priority adjustment, which works like the weight of a health check. (-254 to
    #   254; default: 0)
    track_interfaces: []
    # The behaviour when the health checks fail on every node: keep the group on its owner, or take
    # the VIPs down until a node is healthy. (keep or release; default: keep, or release with an
    # unweighted selects_role check)
    when_all_fail: keep
    # The owner's behaviour when it loses quorum: release the VIPs, or hold them without a lease,
    # which risks split brain. (release or hold; default: release)
    on_quorum_loss: release
    # Programs to run when the group changes state on a node.
    # hooks:
    #   # The program that must succeed on a new owner before the VIPs come up. It starts after the
    #   # previous owner's backup or fault hook has finished. (same as active; not with
    #   # keep_connections)
    #   before_active: [/usr/local/bin/promote-database]
    #   # The program to run after this node has brought up the group's VIPs. (absolute path; at
    #   # most 256 elements; not run in a shell)
    #   active: [/usr/local/bin/cloud-ip, attach]
    #   # The program to run when this node has released the VIPs or becomes ready to take over.
    #   # (same as active)
    #   backup: [/usr/local/bin/cloud-ip, detach]
    #   # The program to run when this node becomes ineligible for the group. With before_active, it
    #   # defaults to backup. (same as active)
    #   fault: [/usr/local/bin/alarm]
    #   # The program to run once when the daemon stops, after all other hooks, whether or not this
    #   # node held the group. It gets at most 10s. (same as active)
    #   stop: [/usr/local/bin/alarm, stopped]
    #   # The time after which a hook and its child processes are killed. (10ms to 1h; default: 30s)
    #   timeout: 30s
    #   # How often a failed active hook is retried while this node holds the group. The delay
    #   # starts at 1s and doubles up to 1m. With 0, the shipped hook cloud-address is retried until
    #   # it succeeds, unless rerun is never. (0 to 10000; default: 0)
    #   retries: 0
    #   # When the hooks run again without a change of state: never, after the node regains quorum,
    #   # or also after an unreachable peer returns. auto means quorum, or peer for the shipped hook
    #   # cloud-address. (auto, never, quorum or peer; default: auto)
    #   rerun: auto
    # Routes to install on the owner. They are added after the VIPs and removed before them.
    # Keys of each entry:
    #   to: The destination network. For a default route, use 0.0.0.0/0, ::/0, or default, which
    #   takes the address family of the next hop. (required)
    #   via: The next hop. Omit it for a directly connected network. (same address family as to;
    #   required if interface is omitted)
    #   interface: The outgoing interface. (required if via is omitted or link-local, or if onlink
    #   is set; default: the interface whose subnet contains via)
    #   source: The source address for traffic that originates on this host. (a VIP of the group;
    #   default: chosen by the kernel)
    #   table: The routing table. (1 to 2^32-1; not 255; default: 254, the main table)
    #   metric: The route metric. Among routes to the same network, the lowest metric wins. (1 to
    #   2^32-1; default: the kernel's default)
    #   onlink: Treat the next hop as directly connected even if it is outside the interface's
    #   subnets. (requires via and interface; default: false)
    # routes:
    #   - {to: 192.0.2.0/24, via: 10.0.0.254, source: 10.0.0.200, table: 100}
    # Policy routing rules to install on the owner after the routes, for example to give traffic
    # from a VIP its own routing table.
    # Keys of each entry:
    #   from: Match traffic from this network. (one of from, to, interface and mark is required;
    #   default: any)
    #   to: Match traffic to this network. (same address family as from; default: any)
    #   interface: Match traffic that arrives on this interface; lo matches locally generated
    #   traffic. (default: any)
    #   mark: Match traffic with this firewall mark. (1 to 2^32-1; may be hexadecimal; default: any)
    #   table: The routing table for matching traffic. (required; 1 to 2^32-1; not 255)
    #   priority: The rule priority. Rules are evaluated in ascending order. (1 to 2^31-1; default:
    #   chosen by the kernel)
    # rules:
    #   - {from: 10.0.0.200/32, table: 100}
    # Reset the group's TCP connections on a planned move, so that clients reconnect immediately
    # instead of timing out. (default: true)
    reset_connections: true
    # How long the TCP connections of a lost owner are not reset, so that they continue if it was
    # only paused. Clients of a host that has really failed wait this much longer for their reset.
    # It implies keep_connections, so never use it for a database primary. (1s to 1m; not with
    # on_quorum_loss: hold or fence: lifetime; default: connections are reset)
    # keep_connections_on_failover: 5s
    # Connection draining: after a planned move, established TCP connections continue on the
    # previous owner for up to this long, while new ones go to the new owner. Both hosts serve
    # clients during that time, so never use it for a database primary. (1s to 24h; not with
    # reset_connections: false, announce: bgp, vmac or a before_active hook; default: connections
    # are reset; 10m with keep_connections_on_failover)
    # keep_connections: 10m
    # How a new owner announces the VIPs: bgp, or the gratuitous ARP settings for the LAN.
    # May also be a mapping, {by: …, repeat: …}:
    #   by: How the VIPs are announced: to the LAN with ARP and Neighbor Discovery, or to routers
    #   with BGP. (lan or bgp; bgp requires /32 or /128 addresses and cannot be combined with vrrp;
    #   default: lan)
    #   repeat: The number of announcements (gratuitous ARP or unsolicited NA) after a takeover.
    #   They are sent at 0, 0.1, 1.2, 2.4, 3.6 s and so on. (1 to 100; default: 5)
    #   refresh: The interval between periodic announcements after the initial ones. (1s or more; 0
    #   disables them; default: 60s)
    announce: {repeat: 5, refresh: 60s}
    # Put the VIPs on an interface with the virtual router MAC address (RFC 9568, section 7.3).
    # (requires vrrp and an Ethernet interface; default: false)
    vmac: false
    # The VRRP settings with which the group is advertised to external VRRP routers. (required with
    # election: vrrp; default: no adverts)
    vrrp:
      # The virtual router ID (VRID). It must match that of the other VRRP routers. (required; 1 to
      # 255; unique per link and address family)
      id: 51
      # Send and receive the adverts on this interface, and list the VIPs of all interfaces in them.
      # A node on which this interface is down cannot hold the group. (not lo; not with vmac;
      # default: the interface of the VIPs)
      # interface: eth1
      # The VRRP version. With both, IPv4 adverts are sent and accepted in versions 2 and 3. (2, 3
      # or both; 2 supports only IPv4; both requires an IPv4 VIP; default: 3)
      version: 3
      # The advertised priority. The default outranks every backup router; 255 is reserved for the
      # router that owns the address. With election: vrrp it is this node's priority (1 to 255,
      # default 100), or a mapping from node names to priorities. (1 to 254; default: 254)
      priority: 254
      # The interval between adverts. (10ms to 4m15s; a multiple of 10ms up to 40.95s, or whole
      # seconds with version 2; a warning if three intervals are shorter than the lease, plus 1.5s
      # with fence: lifetime; default: 1s)
      interval: 1s
      # The checksum variant for version 3 over IPv4: learned from the other routers, with the
      # pseudo-header as in keepalived, or without it as in RFC 9568, section 5.2.8. auto starts
      # with keepalived's variant. (auto, pseudo-header or plain; not with version 2; default: auto)
      checksum: auto
      # The version 2 password (RFC 2338). It is sent in clear text and stored unencrypted in the
      # cluster configuration. (1 to 8 bytes; requires version 2 or both)
      # password: secret
      # Send adverts to these routers instead of the multicast group. This node's own address is
      # ignored. (at least one peer for each address family of the group; default: multicast)
      # Each entry may also be a mapping, {address: …, min_ttl: …}:
      #   address: The IP address of the router. (required)
      #   min_ttl: The minimum TTL accepted in this router's adverts. 255 requires it to be on the
      #   same link. (1 to 255; default: 1)
      #   max_ttl: The maximum TTL accepted in this router's adverts. (1 to 255; default: 255)
      unicast: []
      # The owner's behaviour when an external router wins the VRRP election: yield the VIPs, or
      # hold them and raise an alarm while both hosts use them. (yield or hold; default: yield)
      outranked: yield

# Health checks, by name. A node must pass the health checks of a group to own it. Each has exactly
# one of http, tcp, icmp, command, process, file and systemd.
checks:
  page:
    # Passes if a GET request returns the expected status. Redirects are not followed. A URL without
    # a host, such as http://:8080/, uses the node address. (http:// or https://)
    # May also be a mapping, {url: …, host: …}:
    #   url: The URL to request. (required; http:// or https://)
    #   host: The Host header, which is also the name that the server certificate must match.
    #   (default: the host in the URL)
    #   status: The expected status code, or a range of codes. (100 to 599; default: [200, 299])
    #   match: A regular expression that must match within the first 64 KiB of the response body. (1
    #   to 4096 bytes)
    #   ca: The file with the CA certificates that verify the server. (https only, not with
    #   insecure; default: the system's CA certificates)
    #   insecure: Skip verification of the server certificate. (https only; default: false)
    http: http://127.0.0.1/healthz
    # Passes if a TCP connection succeeds. (an IP address or hostname; IPv6 in brackets)
    # tcp: "127.0.0.1:5432"
    # Passes if the host replies to a ping (ICMP echo request). (an IP address or hostname)
    # icmp: 10.0.0.254
    # Passes if the program exits with status 0. At the timeout, the program and its child processes
    # are killed. (absolute path; at most 256 elements; not run in a shell)
    # May also be a mapping, {argv: …, user: …}:
    #   argv: The program and its arguments. (required; absolute path; at most 256 elements; not run
    #   in a shell)
    #   user: The user that runs the program. (a user name or UID on the host; default: the daemon's
    #   user)
    #   keep_children: Let the program's background processes continue after it has exited, instead
    #   of killing them. (default: false)
    # command: [/usr/local/bin/check-database, --fast]
    # Passes if a process with this name is running. (a program name without a directory)
    # process: nginx
    # Passes if the file is readable.
    # May also be a mapping, {path: …, match: …}:
    #   path: The file to read. (required)
    #   match: A regular expression that must match within the first 64 KiB of the file. (1 to 4096
    #   bytes)
    # file: /run/app/ready
    # Passes if the systemd unit is active. (a unit name with its suffix)
    # systemd: nginx.service
    # The interval between runs. (100ms to 1h; default: 1s)
    interval: 1s
    # The time after which a run counts as failed. (10ms to 10m; default: 500ms, or interval if that
    # is shorter)
    timeout: 500ms
    # The number of consecutive successes after which a failing health check passes. (1 to 100;
    # default: 2)
    rise: 2
    # The number of consecutive failures after which a passing health check fails. (1 to 100;
    # default: 3)
    fall: 3
    # With 0, a failure makes the node ineligible, and an owner keeps serving until a healthy node
    # takes over. Any other weight is added to the node's priority: a positive one while the check
    # passes, a negative one while it fails. (-254 to 254; default: 0)
    weight: 0
    # The health check selects a role, such as the primary of a database, so a failure on a standby
    # node is normal and causes no warning. With a weight, the key changes only that, and not the
    # placement or the default of when_all_fail. (not with owner_only; default: false)
    # selects_role: true
    # Run the health check only on the node that holds the group, for a service that the active hook
    # starts. After a failure the group moves, or else the service restarts in place. (used by one
    # group; not with weight or selects_role; default: false)
    # owner_only: true
    # How long the service may take to pass the health check for the first time after the active
    # hook. (1s to 1h; only with owner_only; longer than interval; default: 30s with owner_only)
    # start_period: 30s

# Hooks that run for every group, after the group's own hooks.
# hooks:
#   # The program that must succeed on a new owner before the VIPs come up. It starts after the
#   # previous owner's backup or fault hook has finished. (same as active; not with
#   # keep_connections)
#   before_active: [/usr/local/bin/promote-database]
#   # The program to run after this node has brought up the group's VIPs. (absolute path; at most
#   # 256 elements; not run in a shell)
#   active: [/usr/local/bin/cloud-ip, attach]
#   # The program to run when this node has released the VIPs or becomes ready to take over. (same
#   # as active)
#   backup: [/usr/local/bin/cloud-ip, detach]
#   # The program to run when this node becomes ineligible for the group. With before_active, it
#   # defaults to backup. (same as active)
#   fault: [/usr/local/bin/alarm]
#   # The program to run once when the daemon stops, after all other hooks, whether or not this node
#   # held the group. It gets at most 10s. (same as active)
#   stop: [/usr/local/bin/alarm, stopped]
#   # The time after which a hook and its child processes are killed. (10ms to 1h; default: 30s)
#   timeout: 30s
#   # How often a failed active hook is retried while this node holds the group. The delay starts at
#   # 1s and doubles up to 1m. With 0, the shipped hook cloud-address is retried until it succeeds,
#   # unless rerun is never. (0 to 10000; default: 0)
#   retries: 0
#   # When the hooks run again without a change of state: never, after the node regains quorum, or
#   # also after an unreachable peer returns. auto means quorum, or peer for the shipped hook
#   # cloud-address. (auto, never, quorum or peer; default: auto)
#   rerun: auto
