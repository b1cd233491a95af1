# A restart would complete a pending switch to a witness that does not work yet.
- name: Wait until all nodes are ready, no witness is being replaced, and this node can be stopped safely
  ansible.builtin.command: quorate status --json
  register: quorate_status
  changed_when: false
  check_mode: false
  until: >-
    quorate_status is succeeded and (quorate_status.stdout | from_json).wait is not defined and
    (quorate_status.stdout | from_json).members | selectattr('switching_witness', 'defined') | list | length == 0 and
    (quorate_status.stdout | from_json).members | selectattr('alive') | selectattr('ready') | list | length >= quorate_nodes | length
  retries: 60
  delay: 1
