# Finds what the inventory leaves open: the cluster key, the lease and the witness token.
# vars/main.yml draws the conclusions. The results have the token, so they are not logged.
- name: Find out what this host knows about the cluster
  quorate_survey: &survey
    config_file: /etc/quorate/quorate.yaml
    key_file: "{{ quorate_surveyed_file.key_file }}"
    data_dir: "{{ quorate_surveyed_file.data_dir | default('/var/lib/quorate') }}"
    default_lease_ms: "{{ quorate_default_lease_ms }}"
    vm_signs: "{{ quorate_vm_signs }}"
  vars:
    quorate_surveyed_file: "{{ quorate_inventory_file }}"
  register: quorate_own_survey
  no_log: true

# This includes the hosts that --limit excludes, because they may be running the cluster.
- name: Ask the other hosts for what this one lacks (some may be unreachable)
  quorate_survey: *survey
  vars:
    quorate_surveyed_file: >-
      {{ {'key_file': quorate_default_key_file} | combine(quorate_config, hostvars[item].quorate_host_config | default({})) }}
  delegate_to: "{{ item }}"
  loop: "{{ [] if quorate_knows_cluster else quorate_nodes | reject('==', inventory_hostname) | list }}"
  register: quorate_other_surveys
  ignore_unreachable: true
  any_errors_fatal: false # it would end the play despite ignore_unreachable
  failed_when: false
  no_log: true

- name: Ask the shared witness for its token (it may be unreachable)
  ansible.builtin.command: quorate witness --token
  delegate_to: "{{ quorate_witness_host or inventory_hostname }}"
  register: quorate_witness_answer
  changed_when: false
  check_mode: false
  ignore_unreachable: true
  any_errors_fatal: false # it would end the play despite ignore_unreachable
  failed_when: false
  no_log: true
  when:
    - quorate_needs_token
    - quorate_may_switch_witness | default(false) or quorate_known_tokens | length == 0
