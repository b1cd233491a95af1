# The permissions of quorate-services. docs/maintainers/kubernetes.md explains each of them, and
# admission.yaml restricts the changes that the account can make to Services.
apiVersion: v1
kind: ServiceAccount
metadata: {name: quorate-services}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: quorate-services}
rules:
  - {apiGroups: [""], resources: [services, nodes, namespaces], verbs: [get, list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [""], resources: [services/status], verbs: [patch]}
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create]}
  - {apiGroups: [metallb.io], resources: [ipaddresspools, l2advertisements, servicel2statuses], verbs: [list]}
  - {apiGroups: [metallb.io], resources: [ipaddresspools/status], verbs: [patch]}
  # Read only to warn that BGP is not supported.
  - {apiGroups: [metallb.io], resources: [bgpadvertisements, bgppeers, bfdprofiles, communities], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: quorate-services}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: quorate-services}
subjects: [{kind: ServiceAccount, name: quorate-services, namespace: quorate}]
---
# The controller's own objects: the Lease for leader election, the list of members, the last valid
# pools and advertisements, and the node that holds each Service's VIP.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: quorate-services}
rules:
  # RBAC cannot restrict "create" to a name.
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [quorate-services], verbs: [get, update]}
  - {apiGroups: [""], resources: [configmaps], verbs: [create]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [quorate-members], verbs: [patch]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [quorate-services-state], verbs: [get, list, watch, patch]}
  - {apiGroups: [metallb.io], resources: [servicel2statuses, servicel2statuses/status], verbs: [create, patch, delete]}
  # A terminating pod reads itself and its DaemonSet, to learn whether it is going to be replaced.
  - {apiGroups: [""], resources: [pods], verbs: [get]}
  - {apiGroups: [apps], resources: [daemonsets], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: quorate-services}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: quorate-services}
subjects: [{kind: ServiceAccount, name: quorate-services, namespace: quorate}]
