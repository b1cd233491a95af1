package grammar

// Finding texts shared by several rows.
const (
	lvsText = "quorate has no load balancer, and the commands of docs/migrate.md would stop keepalived's; " +
		"follow docs/migrate-lvs.md instead, which keeps it running with keepalived -C"
	mailText = "quorate sends no email; alert on its metrics and events, or use the email hook in " +
		"docs/hooks.md#email-notifications"
	bfdText = "quorate does not support BFD; use an icmp health check of the neighbor, or a command check that " +
		"queries a BFD daemon"
	lateText     = "not supported: a router that was delayed learns the current state only from the next advert"
	serviceText  = "set this in quorate's systemd unit instead"
	startText    = "use ExecStartPre= in the systemd unit"
	stopText     = "use ExecStopPost= in the systemd unit"
	priorityText = "priority changes are not written to the FIFO; use the events and metrics instead"
	pollingText  = "quorate learns of a lost link from the kernel, and does not poll the driver; check that " +
		"`ip link` shows NO-CARRIER when the cable is out, or a failover takes about 4 s"
	QuorumText = "a process health check does not count processes; use a command check that does"

	ProcessNameText = "a process health check matches only the name, so any other process with that name keeps it " +
		"passing; use a systemd or tcp health check, or a command check with pgrep -f"
)

var (
	multicast = Keyword{
		Shape:          Value,
		Class:          Lost,
		HarmlessValues: "224.0.0.18 ff02::12",
		Text: "quorate sends adverts to the standard multicast group, 224.0.0.18 or ff02::12; use it on the external " +
			"routers too, or set vrrp.unicast",
	}
	// downTimer sets how many adverts a Backup may miss before it takes over. A cluster detects a
	// failed owner by its lease instead.
	downTimer = Keyword{
		Shape:          Value,
		HarmlessValues: "3",
		StandaloneLoss: "quorate always uses 3 (RFC 9568, section 6.1); " +
			"a router with another value waits for a different time",
		ClusterChange: "the imported lease covers three advert intervals, whatever this number; for keepalived's " +
			"failover time, set lease to this number of intervals",
	}
)

// Root holds the top-level keywords. The rest of the block grammar is reachable through
// Keyword.Sub.
var Root = build(rootAndGlobalRows, []row{
	{"global_defs", translatedBlock(Global)},
	{"vrrp_instance", translatedBlock(Instance)},
	{"vrrp_sync_group", translatedBlock(Sync)},
	{"vrrp_script", translatedBlock(scriptKeywords)},
	{"vrrp_track_process", translatedBlock(processKeywords)},
	{"track_file vrrp_track_file", translatedBlock(trackFileKeywords)},
	{"bfd_instance", reportedBlock(Lost, bfdText)},
	{"track_group static_ipaddress static_routes static_rules", reportedBlock(Lost,
		"quorate does not manage static addresses, routes or rules; move them to the host's network configuration "+
			"before you remove keepalived")},
	{"virtual_server virtual_server_group SSL", reportedBlock(LVS, lvsText)},
	{"garp_group", Keyword{Shape: Opaque}},
})

// rootAndGlobalRows lists the keywords that are valid both at the top level and in global_defs.
var rootAndGlobalRows = []row{
	{"interface_up_down_delays", reportedBlock(Lost,
		"quorate reacts to link changes immediately; for a flapping link, use a health check with rise and fall")},
	{"net_namespace", reportedValue(Decision,
		"set NetworkNamespacePath= in the systemd unit, or start the daemon in the namespace that has the interfaces")},
	{"net_namespace_ipvs", reportedValue(LVS, lvsText)},
	{"linkbeat_interfaces", reportedBlock(Changed, pollingText)},
	{"linkbeat_use_polling", reportedValue(Changed, pollingText)},
	{"namespace_with_ipsets instance use_pid_dir child_wait_time", unneeded},
}

var Global = build(rootAndGlobalRows, []row{
	{`vrrp_version vrrp_garp_master_repeat vrrp_garp_master_refresh vrrp_min_garp vrrp_strict
		notify_fifo vrrp_notify_fifo router_id default_interface v3_checksum_as_v2
		script_user enable_script_security set_supplementary_groups`, translatedValue},
	{"vrrp_mcast_group4 vrrp_mcast_group6", multicast},
	{"vrrp_down_timer_adverts", downTimer},
	{"disable_local_igmp", reportedValue(Changed, "set the sysctl on the host if you need it")},
	{"vrrp_notify_priority_changes", reportedValue(Lost, priorityText)},
	{"notify_fifo_script vrrp_notify_fifo_script",
		reportedValue(Lost, "run the reader of the FIFO as its own systemd unit")},
	{"startup_script startup_script_timeout", reportedValue(Lost, startText)},
	{"shutdown_script shutdown_script_timeout", reportedValue(Lost, stopText)},
	{"vrrp_startup_delay vrrp_delay_after_boot", Keyword{
		Shape:          Value,
		StandaloneLoss: "no startup delay: after starting, a router waits only for its master down interval",
	}},
	{"max_auto_priority min_auto_priority_delay", Keyword{Shape: Value, StandaloneLoss: lateText}},
	// keepalived sends mail only if one of these keywords is set, so the loss of mail alerts is
	// reported for them and not for the other mail settings.
	{"smtp_alert smtp_alert_vrrp", reportedValue(Lost, mailText)},
	{"notification_email", Keyword{Shape: Opaque}},
	{"enable_snmp_vrrp enable_snmp_keepalived enable_snmp_rfc enable_snmp_rfcv2 enable_snmp_rfcv3 enable_traps snmp_socket",
		reportedValue(Lost, "quorate has no SNMP agent; use the Prometheus metrics")},
	{"enable_dbus dbus_service_name dbus_no_interface_name",
		reportedValue(Lost, "quorate has no D-Bus interface; use the API on the Unix socket")},
	{"reload_time_file", reportedValue(Changed, "quorate applies no change at a set time; run quorate apply from a "+
		"systemd timer")},
	{"umask", reportedValue(Changed, "set UMask= in quorate's systemd unit instead")},
	{`vrrp_priority vrrp_no_swap vrrp_rt_priority
		vrrp_cpu_affinity vrrp_rlimit_rttime vrrp_rlimit_rtime`,
		reportedValue(Changed, serviceText)},
	{`lvs_sync_daemon lvs_flush lvs_flush_on_stop lvs_flush_onstop lvs_timeouts
		lvs_notify_fifo lvs_notify_fifo_script disable_lvs
		lvs_netlink_cmd_rcv_bufs lvs_netlink_cmd_rcv_bufs_force
		lvs_netlink_monitor_rcv_bufs lvs_netlink_monitor_rcv_bufs_force
		smtp_alert_checker enable_snmp_checker checker_log_all_failures`, reportedValue(LVS, lvsText)},
	{`vrrp_garp_interval vrrp_gna_interval vrrp_garp_master_delay vrrp_garp_master_refresh_repeat
		vrrp_garp_extra_if vrrp_vmac_garp_intvl
		vrrp_garp_lower_prio_delay vrrp_garp_lower_prio_repeat vrrp_lower_prio_no_advert vrrp_higher_prio_send_advert
		vrrp_skip_check_adv_addr vrrp_owner_ignore_adverts vrrp_check_unicast_src log_unknown_vrids vmac_prefix vmac_addr_prefix
		nftables nftables_priority nftables_counters nftables_ifindex vrrp_iptables vrrp_ipsets
		fifo_write_vrrp_states_on_reload dynamic_interfaces no_email_faults
		smtp_server smtp_helo_name smtp_connect_timeout notification_email_from
		vrrp_rx_bufs_policy vrrp_rx_bufs_multiplier process_monitor_rcv_bufs process_monitor_rcv_bufs_force
		vrrp_netlink_cmd_rcv_bufs vrrp_netlink_cmd_rcv_bufs_force
		vrrp_netlink_monitor_rcv_bufs vrrp_netlink_monitor_rcv_bufs_force
		reload_check_config reload_repeat reload_file include_check tmp_config_directory config_save_dir
		process_names vrrp_process_name checker_process_name bfd_process_name parent_process_name use_symlink_paths
		checker_priority checker_no_swap checker_rt_priority checker_cpu_affinity checker_rlimit_rttime checker_rlimit_rtime
		bfd_priority bfd_no_swap bfd_rt_priority bfd_cpu_affinity bfd_rlimit_rttime bfd_rlimit_rtime
		data_use_instance state_dump_file stats_dump_file json_dump_file json_version random_seed
		iproute_usr_dir iproute_etc_dir`,
		unneeded},
})

// trackAndNotifyRows lists the tracking and notification keywords that instances and sync groups
// share.
var trackAndNotifyRows = []row{
	{"track_interface track_script track_file track_process", translatedList},
	{"track_bfd", reportedBlock(Lost, bfdText)},
	{"notify_master notify_backup notify_fault notify_stop notify", translatedValue},
	{"notify_priority_changes", reportedValue(Lost, priorityText)},
	{"smtp_alert", reportedValue(Lost, mailText)},
}

var Instance = build(trackAndNotifyRows, []row{
	{`state interface virtual_router_id priority version advert_int preempt nopreempt preempt_delay
		mcast_src_ip unicast_src_ip v3_checksum_as_v2 strict_mode use_vmac garp_master_repeat garp_master_refresh
		native_ipv6`, translatedValue},
	{"unicast_peer virtual_ipaddress virtual_ipaddress_excluded virtual_routes virtual_rules", translatedList},
	{"authentication", translatedBlock(Auth)},
	{"mcast_dst_ip", multicast},
	{"down_timer_adverts", downTimer},
	{"unicast_ttl", Keyword{
		Shape:          Value,
		Class:          Lost,
		Text:           "adverts are always sent with TTL 255",
		HarmlessValues: "255",
	}},
	{"no_accept", reportedValue(Lost,
		"the owner always accepts packets to the VIPs; use a firewall rule to drop them")},
	{"vrf", reportedValue(Lost, "groups on VRF interfaces are untested in this version")},
	{"timer_expired_backup thread_timer_expired", Keyword{Shape: Value, StandaloneLoss: lateText}},
	{"use_vmac_addr", reportedValue(Lost, "not supported: quorate creates a virtual MAC interface only through vmac")},
	{"use_ipvlan", reportedValue(Lost, "ipvlan is not supported; use vmac: true, or the interface's own MAC address")},
	{"dont_track_primary", reportedValue(Lost, "quorate always tracks the group's own interface, and moves the VIPs "+
		"when it loses carrier")},
	{"linkbeat_use_polling", reportedValue(Changed, pollingText)},
	{"track_src_ip", reportedValue(Changed, "the VIPs do not move when this source address goes, as long as the "+
		"interface has another one; add a command check for the address if you rely on that")},
	{"notify_deleted", reportedValue(Lost, "quorate has no hook for deleted groups")},
	{"notify_master_rx_lower_pri", reportedValue(Lost, "quorate has no hook for this event; quorate vrrp lists the "+
		"routers that send adverts")},
	{"lvs_sync_daemon_interface", reportedValue(LVS, lvsText)},
	{"auth_hmac", reportedBlock(Lost,
		"quorate does not support keepalived's HMAC trailer")},
	{`accept debug owner_ignore_adverts lower_prio_no_advert garp_lower_prio_delay
		garp_lower_prio_repeat higher_prio_send_advert
		skip_check_adv_addr unicast_fault_no_peer check_unicast_src old_unicast_checksum
		kernel_rx_buf_size no_virtual_ipaddress
		vmac_xmit_base
		promote_secondaries garp_master_delay garp_master_refresh_repeat garp_extra_if vmac_garp_intvl`,
		unneeded},
})

var Auth = build([]row{{"auth_type auth_pass", translatedValue}})

var Sync = build(trackAndNotifyRows, []row{
	{"group", translatedList},
	{"notify_deleted global_tracking sync_group_tracking_weight", unneeded},
})

var scriptKeywords = build([]row{
	{"script interval timeout weight rise fall user", translatedValue},
	{"init_fail", unneeded},
})

var processKeywords = build([]row{
	{"process weight quorum", translatedValue},
	{"delay fork_delay terminate_delay", reportedValue(Lost, "not supported; use rise and fall")},
	{"quorum_max", reportedValue(Lost, QuorumText)},
	{"param_match full_command", reportedValue(Lost, ProcessNameText)},
})

var trackFileKeywords = build([]row{
	{"file weight", translatedValue},
	{"init_file", reportedValue(Lost, "quorate does not create the file; create it before the daemon starts, for "+
		"example with tmpfiles.d")},
})

// VIPOptions holds the options that may follow an address in virtual_ipaddress.
var VIPOptions = build([]row{
	{"dev scope label preferred_lft", Keyword{Translated: true, TakesArg: true}},
	{"noprefixroute", translatedValue},
	{"use_vmac", reportedValue(Lost, "vmac applies to a whole group; set vmac: true on the group")},
	{"peer", Keyword{Class: Lost, Text: "point-to-point addresses are not supported", TakesArg: true}},
	{"autojoin", reportedValue(Lost, "this flag is not supported")},
	{"brd broadcast", Keyword{Translated: true, TakesArg: true}},
	{"nodad", unneeded},
	{"home -nodad mngtmpaddr", reportedValue(Changed, "quorate adds the address without this option")},
	{"no_track", reportedValue(Changed, "quorate tracks the interface of every VIP, and a node without carrier on it "+
		"cannot hold the group; to keep the other VIPs up, move this one to a group of its own")},
})
