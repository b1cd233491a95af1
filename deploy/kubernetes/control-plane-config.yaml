# /etc/quorate/quorate.yaml for control-plane.yaml. The file is the same on all control-plane hosts:
# each node uses its host name, and finds its own address in `peers`.
# See docs/kubernetes/control-plane.md.
cluster: control-plane
peers: [10.0.0.11:7950, 10.0.0.12:7950, 10.0.0.13:7950]
key_file: /etc/quorate/cluster.key
http: 127.0.0.1:7951

checks:
  # Passes while the local API server is live. Servers that reject anonymous requests, such as those
  # of k3s and RKE2, reply with 401, which also shows that they are running. The certificate is not
  # verified, because it may not be valid for 127.0.0.1.
  apiserver: {http: {url: "https://127.0.0.1:6443/livez", insecure: true, status: [200, 403], match: "^ok|Unauthorized|Forbidden"}}
  # A 401 does not show whether etcd works. If etcd runs on each control-plane host, enable this
  # health check too, and add it to the group.
  #etcd: {http: "http://127.0.0.1:2381/health"}

vips:
  api:
    interface: eth0
    addresses: [10.0.0.10/24]
    checks: [apiserver]
    # Until the first API server is up, the check fails everywhere, but one host must hold the VIP.
    when_all_fail: keep
