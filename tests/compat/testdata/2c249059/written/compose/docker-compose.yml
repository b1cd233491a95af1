# Three nodes with nginx and one VIP. See README.md.
# Each node is a container that only holds a network namespace and a hostname. The services join it,
# so the network survives their restarts, as on a real machine.
x-node: &node
  image: nginx:1.28-alpine
  entrypoint: [sleep, infinity]
  stop_signal: SIGKILL
x-nginx: &nginx
  image: nginx:1.28-alpine
  volumes: ["./nginx:/etc/nginx/conf.d:ro,z"]
x-quorate: &quorate
  image: quorate
  pull_policy: never # built by the key service
  cap_drop: [ALL]
  cap_add: [NET_ADMIN, NET_RAW, SYS_ADMIN, IPC_LOCK]
  security_opt: [label=disable] # SELinux denies BPF to confined containers
  depends_on: {key: {condition: service_completed_successfully}}
  volumes: ["./quorate:/etc/quorate:ro", "key:/key:ro"]
  restart: unless-stopped

services:
  key: # generates the cluster key on the first start
    image: quorate
    build: {context: "${QUORATE:-../../..}", dockerfile: deploy/image/Dockerfile} # the repository root
    command: [keygen, --out, /key/cluster.key, --if-missing]
    network_mode: none
    volumes: ["key:/key"]

  n1: {<<: *node, hostname: n1, networks: {lan: {ipv4_address: 10.51.1.11}}}
  nginx1: {<<: *nginx, network_mode: "service:n1"}
  quorate1: {<<: *quorate, network_mode: "service:n1"}

  n2: {<<: *node, hostname: n2, networks: {lan: {ipv4_address: 10.51.1.12}}}
  nginx2: {<<: *nginx, network_mode: "service:n2"}
  quorate2: {<<: *quorate, network_mode: "service:n2"}

  n3: {<<: *node, hostname: n3, networks: {lan: {ipv4_address: 10.51.1.13}}}
  nginx3: {<<: *nginx, network_mode: "service:n3"}
  quorate3: {<<: *quorate, network_mode: "service:n3"}

networks:
  lan: # dynamic addresses come from the lower half of the subnet, and VIPs from the upper half
    ipam: {config: [{subnet: 10.51.1.0/24, ip_range: 10.51.1.0/25}]}

volumes:
  key:
