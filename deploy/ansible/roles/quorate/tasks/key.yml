# Check all nodes, including those excluded by --limit, because a second key would form a second
# cluster.
- name: Find the nodes that have the cluster key
  ansible.builtin.stat:
    path: "{{ quorate_file.key_file }}"
  delegate_to: "{{ item }}"
  loop: "{{ quorate_nodes }}"
  run_once: true
  register: quorate_keys

- name: Generate the cluster key if no node has one
  ansible.builtin.command: quorate keygen --out {{ quorate_file.key_file }}
  args:
    creates: "{{ quorate_file.key_file }}"
  run_once: true
  when: quorate_keys.results | selectattr('stat.exists') | list | length == 0

- name: Read the cluster key
  ansible.builtin.slurp:
    src: "{{ quorate_file.key_file }}"
  delegate_to: >-
    {{ quorate_keys.results | selectattr('stat.exists') | map(attribute='item') | first | default(inventory_hostname) }}
  run_once: true
  register: quorate_key
  no_log: true
  when: not ansible_check_mode

- name: Install the cluster key where it is missing
  ansible.builtin.copy:
    content: "{{ quorate_key.content | b64decode }}"
    dest: "{{ quorate_file.key_file }}"
    force: false # quorate keys rotate changes it
    mode: "0600"
  no_log: true
  when: not ansible_check_mode
