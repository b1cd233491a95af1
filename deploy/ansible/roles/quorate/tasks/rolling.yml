- name: Wait for a healthy cluster
  ansible.builtin.include_tasks: stoppable.yml

- name: Find the lease and the witness token
  ansible.builtin.include_tasks: survey.yml

# The package restarts the daemon, so a repair must come before the upgrade.
- name: Find out whether this node would survive a restart
  ansible.builtin.include_tasks: restart_problem.yml

- name: Try to repair this node with the inventory's configuration
  when: quorate_restart_problem | length > 0
  block:
    - name: Write the configuration
      ansible.builtin.include_tasks: configure.yml

    - name: Check that this was a repair
      ansible.builtin.include_tasks: restartable.yml

# No rescue section runs if the host becomes unreachable or the playbook is interrupted.
- name: Announce the drain
  ansible.builtin.debug:
    msg: "If the playbook is cut off now, {{ quorate_drained_notice }}"

- name: Drain this node, or undo the attempt
  block:
    - name: Drain this node
      ansible.builtin.command: quorate drain
      changed_when: true
  rescue:
    - name: Undrain this node, unless it was drained before
      ansible.builtin.command: quorate undrain
      register: quorate_undrained
      changed_when: true
      failed_when: false
      when: quorate_node not in (quorate_status.stdout | from_json).members | selectattr('drained') | map(attribute='name')

    - name: Stop after a failed drain
      ansible.builtin.fail:
        msg: >-
          Failed to drain {{ quorate_node }} (see above); it was not restarted.
          {{ '' if quorate_undrained.rc | default(1) == 0 else quorate_drained_notice }}

- name: Upgrade and restart the drained node
  block:
    - name: Upgrade quorate
      ansible.builtin.include_tasks: install.yml

    - name: Write the configuration
      ansible.builtin.include_tasks: configure.yml

    # A valid file can still name another cluster, key or data_dir.
    - name: Check that this node would survive a restart with that configuration
      ansible.builtin.include_tasks: restartable.yml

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
  rescue:
    - name: Stop with this node drained
      ansible.builtin.fail:
        msg: "The task '{{ ansible_failed_task.name }}' failed (see above). {{ quorate_drained_notice }}"
