argument_specs:
  main:
    short_description: Set up a host as a node of a quorate cluster
    options: &options
      quorate_package: &package
        description: The output directory of make package, a deb, an rpm or the binary; a path on the controller, or a URL.
        type: str
        required: true
      quorate_checksum: &checksum
        description: Checksum of a package given by URL, such as sha256:0123…
        type: str
      quorate_address:
        description: Address and port at which the other nodes reach this one.
        type: str
        required: true
      quorate_config:
        description: Configuration keys for all nodes.
        type: dict
        required: true
      quorate_host_config:
        description: Configuration keys for this host only, such as role.
        type: dict
      quorate_nodes:
        description: All hosts of the cluster. The default is the inventory group quorate.
        type: list
        elements: str
      quorate_witness_host:
        description: The host of the cluster's shared witness. The default is the host in the group quorate_shared_witness.
        type: str
      quorate_apply_yes:
        description: Apply the configuration even if a failing health check would take down a group that is up.
        type: bool
        default: false
  rolling:
    short_description: Drain, upgrade and restart a node
    options: *options
  witness:
    short_description: Set up a host as a shared witness
    options:
      quorate_package: *package
      quorate_checksum: *checksum
      quorate_address:
        description: Address and port at which the nodes reach a new witness.
        type: str
        required: true
