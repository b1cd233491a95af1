# Follows survey.yml.
- name: Check that the lease and the witness token are known
  ansible.builtin.assert:
    that: quorate_unknown_settings | length == 0
    fail_msg: "{{ quorate_unknown_settings | join('. ') }}"
    quiet: true

# Ansible's own diff would show the token.
- name: Preview a configuration that has a witness token
  when: ansible_diff_mode and quorate_has_token
  block:
    - name: Compare the configurations
      ansible.builtin.command:
        cmd: diff --unified --new-file /etc/quorate/quorate.yaml -
        stdin: "{{ quorate_text }}"
        stdin_add_newline: false
      register: quorate_diff
      changed_when: false
      failed_when: false
      check_mode: false
      no_log: true

    - name: Show the differences without the token
      ansible.builtin.debug:
        msg: "{{ quorate_diff.stdout_lines | map('regex_replace', quorate_token_pattern, '(hidden)') | list }}"
      when: quorate_diff.rc == 1

- name: Write the configuration, or explain why not
  block:
    - name: Validate and write the configuration
      ansible.builtin.copy:
        content: "{{ quorate_text }}"
        dest: /etc/quorate/quorate.yaml
        mode: "0640"
        validate: quorate check %s
      register: quorate_written
      diff: "{{ ansible_diff_mode and not quorate_has_token }}"
      no_log: "{{ quorate_has_token }}"
  rescue:
    # The errors of quorate check quote the file.
    - name: Stop without a new configuration
      ansible.builtin.fail:
        msg: >-
          /etc/quorate/quorate.yaml was not written:
          {{ quorate_written.stderr | default(quorate_written.msg, true) | regex_replace(quorate_token_pattern, '(hidden)') }}
