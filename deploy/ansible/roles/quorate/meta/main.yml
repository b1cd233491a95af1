galaxy_info:
  author: The authors of quorate
  description: Virtual IP failover without split brain, using Raft and a kernel fence
  license: Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions: [all]
    - name: Ubuntu
      versions: [all]
    - name: EL
      versions: [all]
dependencies: []
