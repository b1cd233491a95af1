# Other clusters may depend on a witness, so one that exists is never upgraded, reconfigured or restarted.
- name: Check that the witness is not a node of its own cluster
  ansible.builtin.assert:
    that: inventory_hostname not in quorate_nodes | default([]) or quorate_witness_host != inventory_hostname
    fail_msg: >-
      {{ inventory_hostname }} is both a node of the cluster and its shared witness, so its failure would cost two of three
      votes. List it in only one of the groups quorate and quorate_shared_witness
    quiet: true

- name: Look for an existing witness
  ansible.builtin.shell: "! command -v quorate >/dev/null || quorate status --json"
  register: quorate_found
  changed_when: false
  failed_when: false
  check_mode: false

- name: Start the witness, unless it is running
  when: quorate_found_witness.state | default('stopped') not in ['running', 'unresponsive']
  block:
    - name: List the services
      ansible.builtin.service_facts:

    - name: Install quorate, unless it is installed
      ansible.builtin.include_tasks: install.yml
      when: ansible_facts.services['quorate-witness.service'].status | default('not-found') == 'not-found'

    - name: Set the address of a new witness
      ansible.builtin.copy:
        content: |
          OPTIONS=--address {{ quorate_address }}
        dest: /etc/default/quorate-witness
        force: false
        mode: "0644"
      when: quorate_found_witness.address is not defined

    - name: Enable and start the witness
      ansible.builtin.systemd:
        name: quorate-witness
        enabled: true
        daemon_reload: true
        state: started

- name: Enable a witness that was only started
  ansible.builtin.systemd:
    name: "{{ quorate_found_witness.disabled_unit }}"
    enabled: true
  when: quorate_found_witness.disabled_unit is defined
