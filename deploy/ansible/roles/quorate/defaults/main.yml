quorate_nodes: "{{ groups['quorate'] }}"
quorate_host_config: {}
quorate_apply_yes: false
