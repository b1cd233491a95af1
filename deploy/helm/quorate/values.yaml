# See README.md. Only the image is required.
image:
  repository: quorate
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The number of nodes that must start before the cluster forms: 1, or 3 to 7. All other nodes join
# it. The value matters only until that many nodes have started.
firstMembers: 3

# The nodes that run quorate. A cluster has at most 128 nodes.
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{operator: Exists}]
affinity: {}
priorityClassName: system-node-critical

# Added to the pods of the DaemonSet and of the Jobs.
podLabels: {}
podAnnotations: {}

crds:
  # Install the definitions of IPAddressPool, L2Advertisement and ServiceL2Status. Set this to false
  # if the cluster has MetalLB's. Neither an upgrade nor an uninstallation touches the definitions.
  enabled: true

daemon:
  # The CPU request is the daemon's scheduling weight on a saturated node. Do not set a CPU limit:
  # a throttled daemon loses its lease.
  resources: {requests: {cpu: 100m, memory: 64Mi}}
  # Add SYS_RESOURCE on Linux before 5.11.
  extraCapabilities: []

# Further tolerations for the Jobs that validate the values and create the cluster key. The Jobs also
# have the tolerations above, but tolerate a NoExecute taint only if a toleration names its key.
createKey:
  tolerations: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]

# Keys of the daemon's configuration file, such as lease, log, vips and checks.
config:
  cluster: nodes
  # On virtual machines, set both, so that a live migration causes no failover.
  # lease: 3s
  # renew: 250ms
  vips: {}

# The controller that assigns VIPs to Services.
services:
  # The loadBalancerClass to serve.
  class: quorate/vip
  # Also serve Services without a loadBalancerClass, as MetalLB and kube-vip do.
  unclassed: false
  # Also use nodes with the label node.kubernetes.io/exclude-from-external-load-balancers, which
  # kubeadm and Talos put on control plane nodes.
  ignoreExcludeLB: false
  # A label selector, as for kubectl, for the nodes that get the seven votes first. The other nodes
  # get the remaining votes. Empty prefers no node.
  voterSelector: node-role.kubernetes.io/control-plane
  # Further flags, such as --pool=10.0.0.208/28 or --preempt=1m.
  extraArgs: []
  resources: {requests: {cpu: 10m, memory: 48Mi}}

# A PodMonitor for the Prometheus Operator, with the labels by which your Prometheus selects it.
podMonitor:
  enabled: false
  labels: {}
