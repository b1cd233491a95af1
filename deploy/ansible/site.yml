- name: Install quorate and apply the inventory's configuration
  hosts: quorate
  become: true
  any_errors_fatal: true
  roles:
    - quorate
