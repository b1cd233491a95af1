# Follows configure.yml. Only the daemon can tell whether the new file has repaired the node.
- name: Find out whether this node would survive a restart
  ansible.builtin.include_tasks: restart_problem.yml

- name: Check that this node would survive a restart
  ansible.builtin.assert:
    that: quorate_restart_problem | length == 0
    fail_msg: >-
      {{ quorate_node }} would not survive a restart, because {{ quorate_restart_problem.cause | default('') }}.
      Check the inventory, or on {{ quorate_node }}, {{ quorate_restart_problem.repair | default('') }}
    quiet: true
  when: not (ansible_check_mode and quorate_written is changed) # the file was not written
