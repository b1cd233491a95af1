- name: Check that a new key would not start a second cluster
  ansible.builtin.assert:
    that: quorate_key_holders | length > 0 or quorate_is_new_cluster
    fail_msg: >-
      No reachable host has the cluster key {{ quorate_inventory_file.key_file }}, and no new one was generated, because
      {{ quorate_why_not_new }}. Make a host with the key reachable, or restore the key from a backup. To set up a new
      cluster, all hosts must be reachable and have an empty data directory
    quiet: true

- name: Generate the key of a new cluster
  ansible.builtin.command:
    argv: [quorate, keygen, --out, "{{ quorate_inventory_file.key_file }}"]
    creates: "{{ quorate_inventory_file.key_file }}"
  when:
    - quorate_key_holders | length == 0
    - inventory_hostname == quorate_first_host

- name: Copy the cluster key to a host that lacks it
  when:
    - not quorate_own_survey.has_key
    - not ansible_check_mode
  vars:
    quorate_key_source: "{{ quorate_key_holders | first | default(quorate_first_host) }}"
  block:
    - name: Read the cluster key
      ansible.builtin.slurp:
        src: >-
          {{ hostvars[quorate_key_source].quorate_host_config.key_file | default(quorate_config.key_file) |
          default(quorate_default_key_file) }}
      delegate_to: "{{ quorate_key_source }}"
      register: quorate_key
      no_log: true

    - name: Install the cluster key
      ansible.builtin.copy:
        content: "{{ quorate_key.content | b64decode }}"
        dest: "{{ quorate_inventory_file.key_file }}"
        force: false # quorate keys rotate changes it
        mode: "0600"
      diff: false
      no_log: true
