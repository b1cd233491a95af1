# Two nodes, a shared witness and one VIP. Change the addresses. quorate_config accepts the keys in
# docs/configuration-reference.md.
all:
  vars:
    quorate_address: "{{ ansible_host }}:7950"
    quorate_package: "{{ inventory_dir }}/../../dist" # the output of `make package`

quorate:
  hosts:
    n1: {ansible_host: 10.0.0.1}
    n2: {ansible_host: 10.0.0.2}
  vars:
    quorate_config:
      cluster: prod
      vips:
        web:
          addresses: [10.0.0.200/24]

# Three or more nodes need no witness: delete this group then.
quorate_shared_witness:
  hosts:
    n3: {ansible_host: 10.0.0.3}
