#cloud-config
# Joins a new machine to a cluster without a secret store. On the first node, run:
#
#   quorate init --valid 1h              # or later, for one more node: quorate init --invite --valid 1h
#
# The command prints a join token, with which the new machine fetches the configuration and the
# cluster key over an encrypted connection. User data is widely readable, but the token expires when
# all nodes have joined or after that hour. Until then, protect it like the cluster key.
#
# The new machine gets the first node's lease. On a virtual machine, init writes lease: 3s and
# renew: 250ms, so that a live migration causes no failover.

runcmd:
  - - sh
    - -euc
    - |
      curl -fsSLo /run/quorate.deb https://example.com/quorate_VERSION_amd64.deb
      echo 'SHA256 /run/quorate.deb' | sha256sum -c        # from the release's SHA256SUMS
      dpkg -i /run/quorate.deb                             # or rpm -i
      echo 'TOKEN' | quorate init --join -
