# The complete configuration file of this host.
quorate_file: >-
  {{ {'node': inventory_hostname, 'address': quorate_address,
      'peers': quorate_nodes | map('extract', hostvars, 'quorate_address') | list,
      'key_file': '/etc/quorate/cluster.key'}
     | combine(quorate_config, quorate_host_config) }}

quorate_runs: "{{ ansible_facts.services['quorate.service'].state | default('') == 'running' }}"

# The name under which the daemon runs. stoppable.yml registers quorate_status.
quorate_node: "{{ (quorate_status.stdout | from_json).node }}"
quorate_drained_notice: "{{ quorate_node }} stays drained until you run: quorate undrain {{ quorate_node }}"

# The file to install and its destination. In a directory of packages, pick the one for this host.
quorate_pattern: >-
  {{ 'quorate_*_' ~ quorate_dpkg_architecture.stdout ~ '.deb' if ansible_facts.pkg_mgr == 'apt'
     else 'quorate-*.' ~ (ansible_facts.architecture | replace('armv7l', 'armv7hl')) ~ '.rpm' }}
quorate_source: >-
  {{ lookup('ansible.builtin.fileglob', quorate_package ~ '/' ~ quorate_pattern)
     if quorate_package is directory else quorate_package }}
quorate_kind: "{{ quorate_source | urlsplit('path') | splitext | last }}"
quorate_target: >-
  {{ '/var/cache/quorate/' ~ (quorate_source | urlsplit('path') | basename)
     if quorate_kind in ['.deb', '.rpm'] else '/usr/bin/quorate' }}
