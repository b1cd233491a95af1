# The file is the same on all nodes: each uses its host name, and finds its own address in `peers`.
cluster: nodes
peers: [10.0.0.21:7960, 10.0.0.22:7960, 10.0.0.23:7960]
key_file: /key/cluster.key
http: 127.0.0.1:7961

checks:
  ingress: {http: "http://127.0.0.1/healthz"}

vips:
  ingress:
    interface: eth0
    addresses: [10.0.0.200/24]
    checks: [ingress]
