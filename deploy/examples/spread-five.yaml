# Groups spread over five nodes. A new or displaced group goes to the least loaded node, and healthy
# groups stay where they are. When a node fails, only its groups move. The file is the same on all
# nodes except for node and address.
cluster: prod
node: n1
address: 10.0.0.1:7950
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950, 10.0.0.4:7950, 10.0.0.5:7950]
key_file: /etc/quorate/cluster.key

checks:
  proxy: {tcp: "127.0.0.1:443"}

vips:
  shop-1: {addresses: [10.0.0.201/24], placement: spread, checks: [proxy]}
  shop-2: {addresses: [10.0.0.202/24], placement: spread, checks: [proxy], apart: [shop-1]}   # never on the same node, if possible
  mail: {addresses: [10.0.0.203/24], placement: spread, checks: [proxy]}
  files: {addresses: [10.0.0.204/24], placement: spread, checks: [proxy], weight: 3}          # counts as three groups
  files-index: {addresses: [10.0.0.205/24], placement: spread, checks: [proxy], together: [files]}
