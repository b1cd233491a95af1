# The test replaces each SECRET with a different marker. It fails if a key that can hold a secret has none.
cluster: lab
node: NODE
peers: [10.0.0.1:7950, 10.0.0.2:7950]
witness: TOKEN
key_file: DIR/cluster.key
data_dir: DIR/NODE
socket: DIR/NODE.sock
http: 127.0.0.1:7951
lease: 3s
log: {level: debug}
bgp: {as: 64512, neighbors: [10.0.0.3], password: SECRET}
checks:
  # The servers on these ports repeat the request; see echoes.
  raw:
    http: http://SECRET:SECRET@127.0.0.1:8000/SECRET?token=SECRET
  status: {http: "http://SECRET:SECRET@127.0.0.1:8001/SECRET?token=SECRET"}
  redirect:
    http:
      url: 'http://SECRET:SECRET@127.0.0.1:8002/SECRET?token=SECRET'
  relative: {http: "http://SECRET:SECRET@127.0.0.1:8003/SECRET?token=SECRET"}
  header: {http: "http://SECRET:SECRET@127.0.0.1:8004/SECRET?token=SECRET"}
  folded: {http: "http://SECRET:SECRET@127.0.0.1:8005/SECRET?token=SECRET"}
  length: {http: "http://SECRET:SECRET@127.0.0.1:8006/SECRET?token=SECRET"}
  trailer: {http: {url: "http://SECRET:SECRET@127.0.0.1:8007/SECRET?token=SECRET", match: "^ok"}}
  body: {http: {url: "http://SECRET:SECRET@127.0.0.1:8008/SECRET?token=SECRET", match: "^ok"}}
  plaintext: {http: "https://SECRET:SECRET@127.0.0.1:8000/SECRET?token=SECRET"}
  refused: {http: "http://:8099/SECRET?token=SECRET"}
  unescaped: {http: "http://me:P@SECRET..invalid#SECRET@127.0.0.1:8000/"} # not a name, so no query is sent
  program:
    command: [DIR/fail, --password=SECRET, SECRET]
  weighted: {command: {argv: [DIR/fail, SECRET], user: root}, weight: -10}
  role: {command: [DIR/fail, SECRET], selects_role: true}
  owner: {command: [DIR/fail, SECRET], owner_only: true, start_period: 2s}
  oneline:
    command: DIR/fail --password SECRET
  pasted:
    command:
      - DIR/fail
      - –password=SECRET
  missing: {command: [DIR/missing, SECRET]}
  commas: {command: [DIR/fail --password SECRET]}
  slow: {command: [/bin/sh, -c, "sleep 10 # SECRET"]}
vips:
  web:
    addresses: [10.0.0.200/24]
    placement: priority
    checks: [raw, status, redirect, relative, header, folded, length, trailer, body, plaintext, refused,
      unescaped, program, weighted, oneline, pasted, missing, commas, slow]
    vrrp:
      id: 51
      version: 2
      interval: 3s
      password: SECRET
    hooks:
      active: [DIR/fail, SECRET]
      backup: [DIR/fail --password SECRET]
      fault: [DIR/missing, SECRET]
      stop: [DIR/fail, SECRET]
  database: {addresses: [10.0.0.201/24], checks: [role], vrrp: {id: 52, version: 2, interval: 3s, password: SECRET}}
  service: {addresses: [10.0.0.202/24], checks: [owner]}
  unstartable: {addresses: [10.0.0.203/24], hooks: {before_active: [DIR/fail, SECRET], backup: [/bin/true, SECRET]}}
  routed: {addresses: [192.0.2.1/32], interface: eth0, announce: bgp}
hooks:
  active: [DIR/fail, SECRET]
  backup: [DIR/fail, SECRET]
  fault: [DIR/fail, SECRET]
  stop: [DIR/fail, SECRET]
