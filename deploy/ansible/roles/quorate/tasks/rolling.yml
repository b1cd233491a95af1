- name: Wait until all nodes are ready and this one can be stopped safely
  ansible.builtin.command: quorate status --json
  register: quorate_status
  changed_when: false
  check_mode: false
  until: >-
    quorate_status is succeeded and (quorate_status.stdout | from_json).wait is not defined and
    (quorate_status.stdout | from_json).members | selectattr('alive') | selectattr('ready') | list | length >= quorate_nodes | length
  retries: 60
  delay: 1

- name: Drain this node
  ansible.builtin.command: quorate drain
  changed_when: true

- name: Upgrade quorate
  ansible.builtin.include_tasks: install.yml

- name: Write the configuration
  ansible.builtin.include_tasks: configure.yml

- name: Restart quorate
  ansible.builtin.systemd:
    name: quorate
    daemon_reload: true
    state: restarted

- name: Wait until this node is ready
  ansible.builtin.include_tasks: ready.yml

- name: Undrain this node
  ansible.builtin.command: quorate undrain
  changed_when: true
