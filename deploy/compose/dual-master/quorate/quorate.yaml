# n1 is the master of web-a and the backup of web-b. n2 has the opposite roles.
cluster: dual-master
peers: [10.51.2.11:7950, 10.51.2.12:7950, 10.51.2.13:7950]
key_file: /key/cluster.key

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
