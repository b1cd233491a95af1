- name: Wait for a healthy cluster
  ansible.builtin.include_tasks: stoppable.yml

- name: Check that the nodes use the same witness
  ansible.builtin.assert:
    that: (quorate_status.stdout | from_json).members | selectattr('witness_behind', 'defined') | list | length == 0
    fail_msg: >-
      The nodes use different witnesses, so a restart could take the VIPs down: finish the replacement with site.yml.
      Nothing was changed
    quiet: true

- name: Find the nodes that could take this node's groups
  ansible.builtin.command: quorate explain {{ item | quote }} --json
  loop: >-
    {{ (quorate_status.stdout | from_json).vips | selectattr('owner', '==', quorate_node) | map(attribute='name') | list }}
  register: quorate_explained
  changed_when: false
  check_mode: false

# A node that this run will undrain counts as eligible, so that a run that has failed can be repeated.
- name: Check that each group can move
  vars:
    quorate_others: "{{ (item.stdout | from_json).candidates | rejectattr('name', '==', quorate_node) | list }}"
    quorate_drained: "{{ (quorate_status.stdout | from_json).members | selectattr('drained') | map(attribute='name') | list }}"
    quorate_in_play: >-
      {{ ansible_play_hosts | map('extract', hostvars, ['quorate_status', 'stdout']) | map('from_json') |
      map(attribute='node') | list }}
    quorate_returning: "{{ [] if 'other-role' in item.stdout else quorate_drained | intersect(quorate_in_play) }}"
  ansible.builtin.assert:
    that: >-
      quorate_others | selectattr('fit') | list | length > 0 or
      quorate_others | selectattr('name', 'in', quorate_returning) | list | length > 0
    fail_msg: >-
      No other node can take {{ item.item }} from {{ quorate_node }}, so a restart would take it down: run quorate explain
      {{ item.item }} for the reason. If {{ quorate_node }} is a database primary, leave it out with --limit, switch the
      primary over, and run the playbook for {{ quorate_node }}. Nothing was changed
    quiet: true
  loop: "{{ quorate_explained.results }}"
  loop_control:
    label: "{{ item.item }}"
