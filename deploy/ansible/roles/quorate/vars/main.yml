# The keys of this host's configuration file that come from the inventory.
quorate_default_key_file: /etc/quorate/cluster.key
quorate_inventory_file: >-
  {{ {'node': inventory_hostname, 'address': quorate_address,
      'peers': quorate_nodes | map('extract', hostvars, 'quorate_address') | list,
      'key_file': quorate_default_key_file}
     | combine(quorate_config, quorate_host_config) }}

# The complete configuration file. The inventory's keys come first, and win.
quorate_file: >-
  {{ quorate_inventory_file | combine(
       {} if 'lease' in quorate_inventory_file else quorate_timing,
       {'witness': quorate_tokens | first} if quorate_needs_token else {},
       quorate_inventory_file) }}
quorate_text: |
  # Managed by Ansible. For a description of every key, run: quorate check --example
  {{ quorate_file | to_json | from_json | to_nice_yaml(sort_keys=false, indent=2) }}

# The host that acts for the whole cluster. A play may have several clusters, which rules out run_once.
quorate_first_host: "{{ quorate_nodes | select('in', ansible_play_batch) | first | default(inventory_hostname) }}"

# The answers to survey.yml, the most authoritative first: hosts that have joined the cluster before
# the others, and within each kind this host before the others.
quorate_answers: >-
  {{ ([quorate_own_survey | combine({'item': inventory_hostname})] + quorate_other_surveys.results | default([]))
     | selectattr('in_cluster', 'defined') | sort(attribute='in_cluster', reverse=true) | list }}
quorate_knows_cluster: >-
  {{ quorate_own_survey.in_cluster and quorate_own_survey.has_key and 'timing' in quorate_own_survey and
     ('token' in quorate_own_survey or not quorate_needs_token) }}
quorate_key_holders: "{{ quorate_answers | selectattr('has_key') | map(attribute='item') | list }}"

# A host that does not answer may be running the cluster, so a new one needs the word of every host.
quorate_joined_hosts: "{{ quorate_answers | selectattr('in_cluster') | map(attribute='item') | list }}"
quorate_unreachable_hosts: "{{ quorate_nodes | reject('in', quorate_answers | map(attribute='item') | list) | list }}"
quorate_is_new_cluster: "{{ quorate_joined_hosts | length == 0 and quorate_unreachable_hosts | length == 0 }}"
quorate_why_not_new: >-
  {{ 'the cluster already exists on ' ~ quorate_joined_hosts | join(', ') if quorate_joined_hosts | length > 0
     else 'the cluster may exist on ' ~ quorate_unreachable_hosts | join(', ') ~ ', where Ansible cannot run' }}

# These three repeat what the program knows. TestAnsibleRoleAgrees in internal/cli/setup compares them.
quorate_default_lease_ms: {bpf: 250, lifetime: 3000}
quorate_vm_timing: {lease: 3s, renew: 250ms}
quorate_vm_signs:
  /proc/cpuinfo: '(?m)^flags\s*:.*\bhypervisor\b'
  /sys/hypervisor/type: '\w'
  /sys/class/dmi/id/sys_vendor: QEMU|VMware|Parallels|Xen|OpenStack
  /sys/class/dmi/id/product_name: Virtual|KVM|Google Compute Engine
  /sys/class/dmi/id/bios_vendor: Amazon EC2
  /proc/device-tree/compatible: dummy-virt

# The keys lease and renew for an inventory without a lease. The pause of a dedicated witness moves
# no VIP, so it does not matter whether that is a virtual machine.
quorate_known_timings: "{{ quorate_answers | selectattr('timing', 'defined') | map(attribute='timing') | list }}"
quorate_dedicated_witnesses: >-
  {{ quorate_nodes | map('extract', hostvars) | selectattr('quorate_host_config.role', 'defined')
     | selectattr('quorate_host_config.role', '==', 'witness') | map(attribute='inventory_hostname') | list }}
quorate_vms: "{{ quorate_answers | selectattr('is_vm') | rejectattr('item', 'in', quorate_dedicated_witnesses) | list }}"
quorate_timing: >-
  {{ quorate_known_timings | first if quorate_known_timings | length > 0
     else quorate_vm_timing if quorate_vms | length > 0 else {} }}

# The witness tokens to choose from. That of the witness comes first, if survey.yml has asked for it.
quorate_needs_token: "{{ quorate_witness_host | default('', true) | length > 0 and 'witness' not in quorate_inventory_file }}"
quorate_known_tokens: "{{ quorate_answers | selectattr('token', 'defined') | map(attribute='token') | list }}"
quorate_tokens: >-
  {{ ([quorate_witness_answer.stdout] if quorate_witness_answer.rc | default(1) == 0 else []) + quorate_known_tokens }}
quorate_has_token: "{{ quorate_needs_token or 'witness' in quorate_inventory_file or 'token' in quorate_own_survey }}"
# Matches the secret part of a token, even if it is mistyped or cut off.
quorate_token_pattern: "[A-Za-z0-9]{25,}"

quorate_unknown_settings: >-
  {{ ([] if 'lease' in quorate_inventory_file or quorate_known_timings | length > 0 or quorate_is_new_cluster
      else ['No reachable host knows the lease, and ' ~ quorate_why_not_new ~ ': set lease in quorate_config']) +
     ([] if not quorate_needs_token or quorate_tokens | length > 0
      else ['No reachable host has the witness token: run site.yml for ' ~ quorate_witness_host ~ ' too']) }}

# The status of the shared witness on this host, or {}. witness.yml registers quorate_found.
quorate_found_witness: "{{ (quorate_found.stdout | default('{}', true) | from_json).shared_witness | default({}) }}"

quorate_runs: "{{ ansible_facts.services['quorate.service'].state | default('') == 'running' }}"

# The name under which the daemon runs. stoppable.yml registers quorate_status.
quorate_node: "{{ (quorate_status.stdout | from_json).node }}"
quorate_drained_notice: "{{ quorate_node }} stays drained until you run: quorate undrain {{ quorate_node }}"

# The file to install and its destination. In a directory of packages, pick the one for this host.
quorate_pattern: >-
  {{ 'quorate_*_' ~ quorate_dpkg_architecture.stdout ~ '.deb' if ansible_facts.pkg_mgr == 'apt'
     else 'quorate-*.' ~ (ansible_facts.architecture | replace('armv7l', 'armv7hl')) ~ '.rpm' }}
quorate_source: >-
  {{ query('ansible.builtin.fileglob', quorate_package ~ '/' ~ quorate_pattern) | join(',')
     if quorate_package is directory else quorate_package }}
quorate_kind: "{{ quorate_source | urlsplit('path') | splitext | last }}"
quorate_target: >-
  {{ '/var/cache/quorate/' ~ (quorate_source | urlsplit('path') | basename)
     if quorate_kind in ['.deb', '.rpm'] else '/usr/bin/quorate' }}
