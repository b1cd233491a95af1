# A static pod that holds the control plane's VIP. It does not use the API server, because clients
# need this VIP to reach the API server. Copy it to the static pod directory of each control-plane
# host. See docs/kubernetes/control-plane.md.
apiVersion: v1
kind: Pod
metadata:
  name: quorate
  namespace: kube-system
  labels: {app.kubernetes.io/name: quorate, app.kubernetes.io/component: control-plane}
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  # On a clean shutdown the daemon first hands the VIP over, which takes milliseconds.
  terminationGracePeriodSeconds: 15
  containers:
    - name: quorate
      image: quorate
      imagePullPolicy: IfNotPresent
      args: [run]
      resources:
        # The CPU request is the daemon's scheduling weight on a saturated node. There is no
        # limit, because a throttled daemon loses its lease.
        requests: {cpu: 500m, memory: 64Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        # deploy/image/Dockerfile explains each one. Add SYS_RESOURCE on Linux before 5.11.
        capabilities: {drop: [ALL], add: [NET_ADMIN, NET_RAW, SYS_ADMIN, IPC_LOCK]}
        # SELinux denies BPF to ordinary containers. Without SELinux this has no effect.
        seLinuxOptions: {type: spc_t}
      # No liveness probe: a restart cannot restore a lost quorum, and briefly costs a vote.
      readinessProbe:
        httpGet: {host: 127.0.0.1, port: 7951, path: /readyz}
        periodSeconds: 2
      volumeMounts:
        - {name: config, mountPath: /etc/quorate, readOnly: true}
        - {name: data, mountPath: /var/lib/quorate}
        - {name: run, mountPath: /run/quorate}
  volumes:
    - name: config
      hostPath: {path: /etc/quorate, type: Directory}
    # The node's Raft state. It must outlive the pod and must never be copied to another host.
    - name: data
      hostPath: {path: /var/lib/quorate, type: DirectoryOrCreate}
    # Makes `quorate status` work on the host too, if the binary is installed there.
    - name: run
      hostPath: {path: /run/quorate, type: DirectoryOrCreate}
