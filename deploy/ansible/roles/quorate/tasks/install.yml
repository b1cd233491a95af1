# The kernel's architecture does not tell armel from armhf, and a 64-bit kernel can run either.
- name: Read the architecture of the host's packages
  ansible.builtin.command: dpkg --print-architecture
  register: quorate_dpkg_architecture
  changed_when: false
  check_mode: false
  when: ansible_facts.pkg_mgr == 'apt'

- name: Check that the package exists
  ansible.builtin.assert:
    that: "'://' in quorate_source or quorate_source is file"
    fail_msg: >-
      quorate_package is {{ quorate_package }}, which is neither a file nor a directory with one {{ quorate_pattern }}:
      run make package, or specify a deb, an rpm or the binary
    quiet: true

- name: Create the directory for the package
  ansible.builtin.file:
    path: "{{ quorate_target | dirname }}"
    state: directory
    mode: "0755"

- name: Copy the package to the host
  ansible.builtin.copy:
    src: "{{ quorate_source | realpath }}"
    dest: "{{ quorate_target }}"
    mode: "0755"
  when: "'://' not in quorate_source"

- name: Download the package
  ansible.builtin.get_url:
    url: "{{ quorate_source }}"
    checksum: "{{ quorate_checksum | default(omit) }}"
    dest: "{{ quorate_target }}"
    force: true # the binary has the same name in every version
    mode: "0755"
  when: "'://' in quorate_source"

- name: Install the deb
  ansible.builtin.apt:
    deb: "{{ quorate_target }}"
    allow_downgrade: true
  when: quorate_kind == '.deb'

- name: Install the rpm
  ansible.builtin.dnf:
    name: "{{ quorate_target }}"
    allow_downgrade: true
    disable_gpg_check: true # make package does not sign packages
  when: quorate_kind == '.rpm'

- name: Complete an installation from the binary
  when: quorate_kind not in ['.deb', '.rpm']
  block:
    - name: Create the group that may use the CLI
      ansible.builtin.group:
        name: quorate
        system: true

    - name: Create the configuration directory
      ansible.builtin.file:
        path: /etc/quorate
        state: directory
        mode: "0750"

    - name: Install the systemd units
      ansible.builtin.copy:
        src: "{{ item }}"
        dest: /etc/systemd/system/{{ item }}
        mode: "0644"
      loop:
        - quorate.service
        - quorate-guard.service
        - quorate-witness.service
