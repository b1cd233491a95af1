quorate_nodes: "{{ groups['quorate'] }}"
quorate_witness_host: "{{ groups['quorate_shared_witness'] | default([]) | first | default('') }}"
quorate_host_config: {}
quorate_apply_yes: false
