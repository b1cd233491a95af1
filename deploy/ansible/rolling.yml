- name: Check every node before any is changed
  hosts: quorate
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check that this node can be drained
      ansible.builtin.include_role:
        name: quorate
        tasks_from: preflight

- name: Upgrade and restart one node at a time
  hosts: quorate
  become: true
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Drain, upgrade and restart this node
      ansible.builtin.include_role:
        name: quorate
        tasks_from: rolling

- name: Update the cluster configuration after all nodes are upgraded
  hosts: quorate
  become: true
  gather_facts: false
  tasks:
    - name: Apply the cluster configuration
      ansible.builtin.include_role:
        name: quorate
        tasks_from: apply
