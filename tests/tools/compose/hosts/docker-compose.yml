# Fresh hosts with systemd, ssh, Python and nginx, on which deploy/ansible installs quorate. They look
# like virtual machines, also on a physical host.
x-host: &host
  image: debian:bookworm-slim
  # systemd needs writable cgroups. The rest of /sys, and /proc/sys, stay read-only.
  command:
    - sh
    - -ec
    - |
      for d in /sys/fs/cgroup /sys/fs/cgroup/systemd; do
        ! mountpoint -q $$d || mount -o remount,bind,rw $$d
      done
      install -D -m 600 /client.pub /root/.ssh/authorized_keys
      sed '/^flags/s/$$/ hypervisor/' /proc/cpuinfo >/cpuinfo
      mount --bind /cpuinfo /proc/cpuinfo
      exec /sbin/init
  stop_signal: SIGRTMIN+3
  cap_add: [NET_ADMIN, SYS_ADMIN, SYS_NICE]
  security_opt: ["seccomp:unconfined", "apparmor:unconfined"]
  environment: {container: docker}
  tmpfs: [/run, /run/lock]
  volumes: ["./client.pub:/client.pub:ro"]

services:
  n1: {<<: *host, hostname: n1, networks: {lan: {ipv4_address: 10.51.6.1}}}
  n2: {<<: *host, hostname: n2, networks: {lan: {ipv4_address: 10.51.6.2}}}
  n3: {<<: *host, hostname: n3, networks: {lan: {ipv4_address: 10.51.6.3}}}
  n4: {<<: *host, hostname: n4, networks: {lan: {ipv4_address: 10.51.6.4}}}
  n5: {<<: *host, hostname: n5, networks: {lan: {ipv4_address: 10.51.6.5}}}

networks:
  lan:
    ipam: {config: [{subnet: 10.51.6.0/24, ip_range: 10.51.6.0/25, gateway: 10.51.6.126}]}
