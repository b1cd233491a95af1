# Dual master (active/active): two groups, each preferring a different node and failing over to the
# other. Spread clients over the two VIPs, for example with DNS. The file is the same on all nodes
# except for node and address. n3 is a witness: a small host that only votes.
cluster: prod
node: n1
address: 10.0.0.1:7950
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
key_file: /etc/quorate/cluster.key
# role: witness                     # on n3

checks:
  web: {http: "http://127.0.0.1/healthz"}

vips:
  web-a:
    addresses: [10.0.0.200/24]
    placement: priority
    priority: {n1: 150, n2: 100}
    preempt: 30s                    # fail back once n1 has been healthy for 30 s; the default is no failback
    checks: [web]
  web-b:
    addresses: [10.0.0.201/24]
    placement: priority
    priority: {n1: 100, n2: 150}
    preempt: 30s
    checks: [web]
