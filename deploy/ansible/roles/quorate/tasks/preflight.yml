- name: Wait for a healthy cluster
  ansible.builtin.include_tasks: stoppable.yml

- name: Find the nodes that could take this node's groups
  ansible.builtin.command: quorate explain {{ item | quote }} --json
  loop: >-
    {{ (quorate_status.stdout | from_json).vips | selectattr('owner', '==', quorate_node) | map(attribute='name') | list }}
  register: quorate_explained
  changed_when: false
  check_mode: false

- name: Check that each group can move
  ansible.builtin.assert:
    that: (item.stdout | from_json).candidates | selectattr('fit') | rejectattr('name', '==', quorate_node) | list | length > 0
    fail_msg: >-
      No other node can take {{ item.item }} from {{ quorate_node }}, so a restart would take it down: run quorate explain
      {{ item.item }} for the reason. If {{ quorate_node }} is a database primary, leave it out with --limit, switch the
      primary over, and run the playbook for {{ quorate_node }}. Nothing was changed
    quiet: true
  loop: "{{ quorate_explained.results }}"
  loop_control:
    label: "{{ item.item }}"
