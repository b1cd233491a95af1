- name: Validate and write the configuration
  ansible.builtin.copy:
    content: |
      # Managed by Ansible. For a description of every key, run: quorate check --example
      {{ quorate_file | to_json | from_json | to_nice_yaml(sort_keys=false, indent=2) }}
    dest: /etc/quorate/quorate.yaml
    mode: "0640"
    validate: quorate check %s
  register: quorate_written
