- name: Apply vips, checks and hooks, once for all nodes
  ansible.builtin.command: quorate apply --json {{ '--yes' if quorate_apply_yes | bool else '' }} /etc/quorate/quorate.yaml
  register: quorate_applied
  changed_when: quorate_applied.rc == 0 and (quorate_applied.stdout | from_json).diff | length > 0
  when: inventory_hostname == quorate_first_host
