package grammar

import (
	"math"
	"strings"
)

// anyNumber is the number of arguments of a keyword that takes a list, or whose reader accounts for
// every word itself.
const anyNumber = math.MaxInt

// argumentCounts lists the keywords whose maximum number of arguments is not the default of MaxArguments.
var argumentCounts = indexByWord(map[int]string{
	0: `preempt nopreempt native_ipv6 accept enable_script_security full_command init_fail
		global_tracking sync_group_tracking_weight vmac_xmit_base promote_secondaries check_unicast_src
		unicast_fault_no_peer no_virtual_ipaddress namespace_with_ipsets use_pid_dir no_email_faults process_names
		vrrp_check_unicast_src log_unknown_vrids nftables_counters nftables_ifindex checker_no_swap bfd_no_swap`,
	1: `vrrp_script vrrp_track_process`,
	2: `script_user user weight smtp_server vrrp_iptables
		garp_extra_if vrrp_garp_extra_if vmac_garp_intvl vrrp_vmac_garp_intvl`,
	3: `notify_fifo vrrp_notify_fifo notify_deleted vrrp_rx_bufs_policy`,
	anyNumber: `vrrp_instance vrrp_sync_group auth_type auth_pass use_vmac process
		script notify notify_master notify_backup notify_fault notify_stop
		vrrp_ipsets include_check checker_cpu_affinity bfd_cpu_affinity`,
})

func indexByWord(lists map[int]string) map[string]int {
	out := map[string]int{}
	for count, words := range lists {
		for w := range strings.FieldsSeq(words) {
			out[w] = count
		}
	}
	return out
}

// MaxArguments returns how many words may follow the keyword k, which is spelled word. The importer
// reports any further ones. By default, a Value has one argument and a block has none.
func MaxArguments(word string, k Keyword) int {
	if count, ok := argumentCounts[word]; ok {
		return count
	}
	// track_file is a list in an instance, and a named Section at the top level.
	if k.Shape == Value || k.Shape == Section && strings.HasSuffix(word, "track_file") {
		return 1
	}
	return 0
}
