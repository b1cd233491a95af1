#cloud-config
# Sets up a new machine as a node. The same file works for all nodes: each uses its hostname as its
# name, and finds its own address in peers. Change the addresses, the package URL and checksum, and
# the command that fetches the cluster key.
#
# Do not put the key in this file. Every process on the machine can read user data from the metadata
# service, and so can users of the cloud console. The key lets anyone join the cluster and run
# commands as root on all nodes. Create it once with `quorate keygen`, save it in a secret store,
# and allow only these machines' identities to read it:
#   aws secretsmanager get-secret-value --secret-id quorate --query SecretString --output text
#   gcloud secrets versions access latest --secret quorate
#   az keyvault secret show --vault-name NAME --name quorate --query value --output tsv
#   vault kv get -field key secret/quorate
# If you have no secret store, use join.yaml.

write_files:
  - path: /etc/quorate/quorate.yaml
    permissions: "0640"
    content: |
      cluster: prod
      peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
      key_file: /etc/quorate/cluster.key
      # A live migration causes no failover with this lease. Change both keys together, on every
      # node. Remove both for the fastest failover.
      lease: 3s
      renew: 250ms
      vips:
        web:
          addresses: [10.0.0.200/24]

runcmd:
  - - sh
    - -euc
    - |
      chmod 750 /etc/quorate
      curl -fsSLo /run/quorate.deb https://example.com/quorate_VERSION_amd64.deb
      echo 'SHA256 /run/quorate.deb' | sha256sum -c        # from the release's SHA256SUMS
      dpkg -i /run/quorate.deb                             # or rpm -i
      umask 077
      aws secretsmanager get-secret-value --secret-id quorate --query SecretString --output text >/etc/quorate/cluster.key
      quorate check /etc/quorate/quorate.yaml
      systemctl enable --now quorate
