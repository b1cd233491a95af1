- name: Set up the shared witness, if the inventory has one
  hosts: "{{ 'quorate_shared_witness' if 'quorate_shared_witness' in groups else '!all' }}"
  become: true
  any_errors_fatal: true
  tasks:
    - name: Install and start the witness
      ansible.builtin.include_role:
        name: quorate
        tasks_from: witness

- name: Install quorate and apply the inventory's configuration
  hosts: quorate
  become: true
  any_errors_fatal: true
  roles:
    - quorate
