# Sets quorate_restart_problem to the daemon's restart_problem. It is empty if there is none, if the
# daemon is too old to check its files, or if it is not running, so that a restart can do no harm.

# The daemon examines its files after a request, so only the second answer is current.
- name: Ask the daemon whether it would survive a restart
  ansible.builtin.shell: quorate status --json >/dev/null; sleep 2; quorate status --json
  register: quorate_restart_status
  changed_when: false
  failed_when: not quorate_restart_status.stdout.startswith('{') # the exit status is 1 without a quorum
  check_mode: false

- name: Record the daemon's answer
  ansible.builtin.set_fact:
    quorate_restart_problem: "{{ (quorate_restart_status.stdout | from_json).restart_problem | default({}) }}"

# A daemon that is older than the installed program may not know a new key. No field tells this cause
# from the others, but every release uses these words.
- name: Let the installed version judge a file that the daemon calls invalid
  when: "'configuration file is invalid' in quorate_restart_problem.cause | default('')"
  block:
    - name: Validate the file
      ansible.builtin.command: quorate check /etc/quorate/quorate.yaml
      register: quorate_checked
      changed_when: false
      failed_when: false
      check_mode: false
      no_log: true # the errors quote the file, with its witness token

    - name: Accept a valid file
      ansible.builtin.set_fact:
        quorate_restart_problem: {}
      when: quorate_checked.rc == 0
