# The deb and rpm packages. build.sh sets ARCH, VERSION and the timestamp, and populates
# out/package.
name: quorate
arch: ${ARCH}
platform: linux
version: ${VERSION}
version_schema: none
section: net
priority: optional
maintainer: The authors of quorate <https://github.com/quorate/quorate>
description: |
  Virtual IP failover without split brain, using Raft and a kernel fence
  quorate keeps each virtual IP on one host of a cluster. A host that is down,
  frozen or partitioned stops using the address before another host takes over.
homepage: https://github.com/quorate/quorate
license: Apache-2.0
overrides:
  deb:
    depends: [passwd]
  rpm:
    depends: [shadow-utils]
rpm:
  buildhost: localhost # the default, the machine's name, is not reproducible
scripts:
  postinstall: deploy/package/postinstall.sh
  preremove: deploy/package/preremove.sh
  postremove: deploy/package/postremove.sh
contents:
  - {src: out/package/quorate, dst: /usr/bin/quorate, file_info: {mode: 0755}}
  - {src: deploy/systemd/quorate.service, dst: /usr/lib/systemd/system/quorate.service, file_info: {mode: 0644}}
  - {src: deploy/systemd/quorate-guard.service, dst: /usr/lib/systemd/system/quorate-guard.service, file_info: {mode: 0644}}
  - {src: deploy/systemd/quorate-witness.service, dst: /usr/lib/systemd/system/quorate-witness.service, file_info: {mode: 0644}}
  - {src: deploy/systemd/00-sandbox.conf, dst: /usr/lib/quorate/00-sandbox.conf, file_info: {mode: 0644}}
  # The unit creates /run/quorate and /var/lib/quorate. quorate check treats a host that has the
  # latter as a node.
  - {dst: /etc/quorate, type: dir, file_info: {mode: 0750}}
  - {src: out/package/man/*.gz, dst: /usr/share/man/man1/, file_info: {mode: 0644}}
  - {src: out/package/quorate.bash, dst: /usr/share/bash-completion/completions/quorate, file_info: {mode: 0644}}
  - {src: out/package/quorate.fish, dst: /usr/share/fish/vendor_completions.d/quorate.fish, file_info: {mode: 0644}}
  - {src: out/package/quorate.zsh, dst: /usr/share/zsh/vendor-completions/_quorate, packager: deb, file_info: {mode: 0644}}
  - {src: out/package/quorate.zsh, dst: /usr/share/zsh/site-functions/_quorate, packager: rpm, file_info: {mode: 0644}}
  - {src: deploy/hooks/cloud-address, dst: /usr/lib/quorate/cloud-address, file_info: {mode: 0755}}
  - {src: deploy/rolling-restart.sh, dst: /usr/lib/quorate/rolling-restart.sh, file_info: {mode: 0755}}
  - {src: out/package/doc, dst: /usr/share/doc/quorate, type: tree}
  # The licences of quorate and of all linked code. Minimal Debian systems, which omit the rest of
  # /usr/share/doc, keep files with this name.
  - {src: out/package/copyright, dst: /usr/share/doc/quorate/copyright, file_info: {mode: 0644}}
