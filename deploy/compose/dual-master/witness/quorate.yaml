# n3 is a witness: it breaks ties between n1 and n2, and never holds a VIP. The groups are the same
# as in quorate/quorate.yaml.
cluster: dual-master
peers: [10.51.2.11:7950, 10.51.2.12:7950, 10.51.2.13:7950]
key_file: /key/cluster.key
role: witness

checks:
  nginx: {http: "http://127.0.0.1/"}

vips:
  web-a:
    addresses: [10.51.2.200/24]
    placement: priority
    priority: {n1: 150, n2: 100}
    preempt: 10s        # fail back once n1 has been healthy for this long
    checks: [nginx]
  web-b:
    addresses: [10.51.2.201/24]
    placement: priority
    priority: {n1: 100, n2: 150}
    preempt: 10s
    checks: [nginx]
