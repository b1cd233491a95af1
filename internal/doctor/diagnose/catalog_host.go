package diagnose

import "github.com/quorate/quorate/internal/finding"

// daemonCatalog describes the findings about the daemon, and the disk, memory and clocks of its host.
var daemonCatalog = map[finding.ID]catalogEntry{
	finding.Boot: {
		cause: "The systemd unit of the daemon or of the shared witness is not enabled, or keepalived is enabled and " +
			"would run VRRP for the same VIPs.",
		impact: "after the next reboot of the host, the cluster lacks a vote or a standby",
		fix: "run `systemctl enable --now` for the unit that the message names. Disable keepalived, or start it " +
			"with `-C` if only its load balancer is needed",
		topic: "hooks.md#reboots-and-systemd",
	},
	finding.Capabilities: {
		cause: "The process lacks Linux capabilities that the daemon needs.",
		impact: "without them the daemon cannot add addresses, open raw sockets or attach the fence, so it fails " +
			"to start or cannot hold VIPs",
		advice: "run the daemon as root or with CAP_NET_ADMIN, CAP_NET_RAW and CAP_SYS_ADMIN, also in a " +
			"container; run `quorate doctor` with sudo",
		topic: "troubleshooting.md#a-node-will-not-start-or-join",
	},
	finding.ClockRate: {
		cause: "The clocks of two nodes run at different rates.",
		impact: "each host measures leases with its own clock, and the single-owner guarantee allows the rates to " +
			"differ by at most 1 %",
		advice: "check the clock sources of the hosts and their hypervisors (/sys/devices/system/clocksource); " +
			"NTP cannot fix this",
		okText: "the clock rates are close enough for leases",
		topic:  "safety.md#clocks-keep-running-at-the-same-rate",
	},
	finding.ClockWall: {
		cause: "The wall clocks of two nodes differ by more than a second.",
		impact: "leases do not depend on the wall clock, but logs and histories are hard to compare, and TLS " +
			"certificates may appear invalid",
		advice: "run an NTP client on every node",
		okText: "the wall clocks agree",
	},
	finding.Daemon: {
		cause:  "quorate is not running on this host, or is shutting down.",
		impact: "this host does not take part in the cluster, and the network between the nodes was not tested",
		advice: "start quorate, then run `quorate doctor` again",
		topic:  "troubleshooting.md#a-node-will-not-start-or-join",
	},
	finding.Disk: {
		cause: "Writes to `data_dir` fail, or the median time of one sync is 100 ms or more on a node or a shared witness.",
		impact: "every failover waits for a majority of voters to write to disk, and the slowest voter's disk " +
			"adds to the worst case that `quorate explain timing` shows",
		advice: "put data_dir, or the directory of a shared witness, on a local disk without heavy writers, or " +
			"ionice them; check for a failing disk (smartctl, dmesg)",
		topic: "install.md#requirements",
	},
	finding.Restart: {
		cause: "The daemon runs, but would not start again as the same member: its configuration, key or TLS files " +
			"have become unusable, or files in its `data_dir` were deleted or replaced.",
		impact: "the node would stay down after its next restart or reboot, or return without votes that it has cast, " +
			"so `quorate status --wait` fails",
		advice: "repair the files before you restart any node",
		topic:  "maintenance.md#drain-a-node",
	},
	finding.MemoryLock: {
		cause: "The daemon was not permitted to lock itself in memory.",
		impact: "when the host is short of memory, the daemon can wait for the disk for longer than a lease, which " +
			"causes a needless failover or delays a necessary one",
		advice: "grant the daemon CAP_IPC_LOCK (in Docker `--cap-add IPC_LOCK`), or remove its limit for locked " +
			"memory (in systemd `LimitMEMLOCK=infinity`), and restart it",
		okText: "the daemons cannot be paged out",
		topic:  "failover.md#memory-pressure",
	},
	finding.Problem: {
		cause: "A node has a persistent error, such as a full disk or a configuration file that it cannot load. " +
			"The message is the same as in its log.",
		impact: "the node may be unable to vote or to hold VIPs",
		advice: "see `quorate status` and the log on that node",
	},
	finding.TimeNamespace: {
		cause:  "The daemon runs in a time namespace with a clock offset.",
		impact: "the fence compares deadlines with the host's clock, which differs from the clock of this process",
		advice: "start the daemon outside that time namespace",
		topic:  "safety.md#clocks-keep-running-at-the-same-rate",
	},
	finding.Unknown: {
		cause:  "`quorate doctor` or `quorate check` could not run a test. The message gives the reason.",
		impact: "this test was skipped",
		advice: "fix the reason, and run `quorate doctor` again",
	},
}

// kernelCatalog describes the findings about the kernel's features and the fence.
var kernelCatalog = map[finding.ID]catalogEntry{
	finding.AddressProto: {
		harmless: "a kernel before Linux 5.18 cannot tag addresses with a protocol, so quorate recognizes its own " +
			"by their lifetime or metric",
		impact: "quorate recognizes its addresses by their lifetime or metric instead",
		advice: "no action is needed; Linux 5.18 or later supports the tag",
		topic:  "addresses.md#networkmanager-and-systemd-networkd",
	},
	finding.ClaimsFilter: {
		harmless: "the filter that detects address conflicts does not fit into `net.core.optmem_max`, which " +
			"only costs CPU time and is avoided by 131072, the default since Linux 6.7",
		impact: "the daemon processes more of the LAN's ARP traffic",
		advice: "no action is needed; to avoid it, set sysctl net.core.optmem_max=131072, the default since Linux 6.7",
		topic:  "limits.md#many-addresses-on-one-interface",
	},
	finding.Fence: {
		cause:  "The BPF fence cannot be loaded, or the node uses the weaker `fence: lifetime`.",
		impact: "the fence stops a host from using a VIP when its lease expires, even if the daemon hangs",
		advice: "use fence: bpf, which needs Linux 5.8 or later (6.6 for tcx) with CONFIG_BPF_SYSCALL and CONFIG_NET_CLS_BPF",
		topic:  "safety.md#fence-lifetime",
	},
	finding.KeepConnections: {
		cause: "A group has `keep_connections`, but this node cannot relay some connections because of its " +
			"kernel, its route to the clients, or large receive offload (LRO) on a NIC beneath the VIP's " +
			"interface. LRO is accepted with the drivers bnx2x, gve, virtio_net and vmxnet3, whose merged " +
			"packets can be split again. These rules follow the drivers' source code, and were not tested on " +
			"Hyper-V.",
		impact: "a planned move resets those connections instead of keeping them",
		advice: "for an old kernel, upgrade it. For LRO, run `ethtool -K NIC lro off` now and at every boot; " +
			"quorate needs no restart. For a route, send the VIP's replies through its own interface with a " +
			"permanent `ip rule add from VIP lookup TABLE`, unless all clients are on the VIP's LAN",
		topic: "connections.md#requirements",
	},
	finding.Kernel: {
		harmless: "this only reports the kernel version",
		topic:    "install.md#requirements",
	},
	finding.FormerVIP: {
		cause: "An address was removed from the cluster configuration. It stays blocked, because it could become " +
			"a VIP again while this node is partitioned.",
		impact: "this host cannot use the address for proxy ARP, for NAT or on its loopback interface. With 65,536 " +
			"present and former VIPs the list is full, and the node holds no group with a new VIP",
		advice: "if this host needs the address, or the list is nearly full, run there: " + unblockCommand,
		topic:  "addresses.md#reuse-a-former-vip",
	},
	finding.NewDevices: {
		cause: "The kernel has no nftables ARP support, which quorate uses to fence interfaces that are created " +
			"while the daemon is down.",
		impact: "Linux answers ARP for a VIP on every interface, and a new interface is not fenced until the daemon restarts",
		advice: "load the nf_tables module (CONFIG_NF_TABLES_ARP), or let systemd restart a killed daemon immediately",
		topic:  "safety.md#no-traffic-bypasses-the-fence",
	},
	finding.OtherFence: {
		cause:  "The fence of another cluster on the same host blocks one of this cluster's VIPs.",
		impact: "clients get no reply while this node holds the VIP",
		advice: "use each VIP in only one cluster per host",
	},
	finding.PacketPriority: {
		cause: "An nftables rule sets the priority of outgoing packets after quorate has stored a mark in it, " +
			"for example in an `egress` chain of the `netdev` family.",
		impact: "if an interface changes its MAC address while the daemon is frozen or dead, this host can answer " +
			"for a VIP that another node holds",
		advice: "set the priority in an `output` or `postrouting` chain of the family `arp`, `ip`, `ip6` or `inet`, " +
			"with a chain priority below 2147483645",
		topic: "safety.md#no-traffic-bypasses-the-fence",
	},
	finding.Queue: {
		cause: "A queueing discipline on the interface can delay frames after they have passed the fence.",
		impact: "after a failure the next owner waits for the queue to drain, and if the delay exceeds the " +
			"maximum lease, this node cannot hold VIPs on the interface",
		advice: "reduce the queue's limit or latency, or raise its rate (`tc -s qdisc show dev INTERFACE`)",
		topic:  "safety.md#no-traffic-bypasses-the-fence",
	},
	finding.SockDestroy: {
		cause:  "The kernel was built without `CONFIG_INET_DIAG_DESTROY`.",
		impact: "TCP connections to a VIP cannot be reset when it moves, so clients wait for their own timeouts",
		advice: "use a kernel with CONFIG_INET_DIAG_DESTROY=y",
	},
}

// interfaceCatalog describes the findings about a host's interfaces, routes and sysctls.
var interfaceCatalog = map[finding.ID]catalogEntry{
	finding.ARPAnnounce: {
		harmless: "this only reports the sysctl `arp_announce`, which selects the sender address of the host's ARP " +
			"requests",
		topic: "addresses.md#kernel-settings-sysctl",
	},
	finding.ARPIgnore: {
		cause: "The sysctl `arp_ignore` keeps the kernel from answering ARP for a VIP. Or it is 0 on a second " +
			"interface in the LAN, which then answers beside a virtual MAC address.",
		impact: "with arp_ignore=8 the kernel answers no ARP requests, and with 2 only those from the VIP's own " +
			"subnet, so neighbours cannot reach the VIP",
		advice: "run `sysctl -w net.ipv4.conf.all.arp_ignore=0 net.ipv4.conf.INTERFACE.arp_ignore=0` (1 also " +
			"works), and persist it in /etc/sysctl.d",
		topic: "addresses.md#kernel-settings-sysctl",
	},
	finding.ByHand: {
		cause: "A VIP is also configured on a node outside quorate: by hand, in its network settings, or by " +
			"keepalived.",
		impact: "without the fence, two hosts would hold the VIP",
		fix: "remove the address from that host with `ip address del`, and from its network configuration. " +
			"If keepalived adds the address, disable keepalived instead, or restart it with `-C` if it has " +
			"virtual servers",
		topic: "addresses.md#vips-configured-outside-quorate",
	},
	finding.Device: {
		cause: "The interface of a group, or the one with the node address, does not exist, is down, has no carrier, " +
			"or has ARP disabled.",
		impact: "this node cannot hold VIPs on that interface",
		advice: "check `ip link show INTERFACE`; bring it up, or correct vips.GROUP.interface",
	},
	finding.HostMismatch: {
		cause: "A group needs an interface, a subnet or a next hop that the host lacks, or conflicts with the " +
			"host's routes, rules or fence.",
		impact: "the node cannot serve the group as configured",
		advice: "correct the host's network configuration or the group, or give the node priority 0 for the group",
		topic:  "addresses.md#routes-and-rules",
	},
	finding.InfiniBand: {
		cause: "The interface of a group is not Ethernet.",
		impact: "takeovers are not announced, so neighbours keep sending to the previous owner until their cache " +
			"expires, which can take minutes",
		advice: "use an Ethernet interface, or notify the neighbours from an `active` hook",
		topic:  "addresses.md#gratuitous-arp",
	},
	finding.IPv6Disabled: {
		cause:  "IPv6 is disabled on the interface of a group with IPv6 VIPs.",
		impact: "this node cannot take over the group",
		advice: "run `sysctl -w net.ipv6.conf.INTERFACE.disable_ipv6=0`, and remove the setting that disabled it",
		topic:  "priorities.md#keep-groups-together-or-apart",
	},
	finding.NonlocalBind: {
		cause: "`net.ipv4.ip_nonlocal_bind` is 0, so a service cannot bind to a VIP on a node that does not hold " +
			"it.",
		fix:   "let the service listen on all addresses, or set the sysctl to 1",
		topic: "addresses.md#kernel-settings-sysctl",
	},
	finding.PromoteSecondaries: {
		cause: "The sysctl `promote_secondaries` is 0.",
		impact: "when the interface's primary address is removed, for example by DHCP, the kernel also removes " +
			"the VIPs in that subnet; quorate restores them, but connections may be interrupted",
		advice: "run `sysctl -w net.ipv4.conf.all.promote_secondaries=1`, and persist it in /etc/sysctl.d",
		topic:  "addresses.md#kernel-settings-sysctl",
	},
	finding.ReturnPath: {
		cause: "A route or policy routing rule sends traffic for the VIP's own subnet into a tunnel, or discards it. " +
			"A VPN client that accepts a route to the local LAN does this.",
		impact: "clients on the LAN resolve the VIP, but never receive a reply",
		advice: "find the route with `ip rule` and `ip route show table all`, and remove it or override it with " +
			"`ip rule add to SUBNET lookup main priority 100`",
		topic: "failover.md#lan-reachability",
	},
	finding.RPFilter: {
		cause: "Strict reverse path filtering is enabled, and the route back to clients uses another interface. With " +
			"`vmac: true`, that includes a firewall rule such as firewalld's `IPv6_rpfilter`.",
		impact: "the kernel drops packets that arrive on a different interface than the replies would use",
		advice: "add an address or route on that interface, or run `sysctl -w net.ipv4.conf.all.rp_filter=2 " +
			"net.ipv4.conf.INTERFACE.rp_filter=2`",
		topic: "addresses.md#kernel-settings-sysctl",
	},
	finding.WrongInterface: {
		cause: "A VIP is configured on one interface, but is in the subnet of another.",
		impact: "takeovers are announced on the wrong LAN, so IPv4 clients keep sending to the previous owner until " +
			"their cache expires, and IPv6 clients cannot resolve the VIP",
		advice: "correct or remove vips.GROUP.interface, then run `quorate apply`",
		topic:  "addresses.md#prefix-length-and-interface",
	},
}
