# Three nodes and one VIP. Change the addresses. quorate_config accepts the keys in
# docs/configuration-reference.md.
quorate:
  hosts:
    n1: {ansible_host: 10.0.0.1}
    n2: {ansible_host: 10.0.0.2}
    n3: {ansible_host: 10.0.0.3}
    # A witness, which votes but holds no VIPs:
    # n3: {ansible_host: 10.0.0.3, quorate_host_config: {role: witness}}
  vars:
    quorate_address: "{{ ansible_host }}:7950"
    quorate_package: "{{ inventory_dir }}/../../dist" # the output of `make package`
    quorate_config:
      cluster: prod
      # On virtual machines, set both, so that a live migration causes no failover:
      # lease: 3s
      # renew: 250ms
      vips:
        web:
          addresses: [10.0.0.200/24]
