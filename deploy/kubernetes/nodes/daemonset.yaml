apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: quorate
spec:
  selector: {matchLabels: {app.kubernetes.io/name: quorate, app.kubernetes.io/component: nodes}}
  # One node at a time, and the next only when the previous one votes again.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 1}}
  template:
    metadata: {labels: {app.kubernetes.io/name: quorate, app.kubernetes.io/component: nodes}}
    spec:
      hostNetwork: true
      priorityClassName: system-node-critical
      terminationGracePeriodSeconds: 15
      # Label the hosts that `peers` lists.
      nodeSelector: {quorate/member: "true"}
      tolerations: [{operator: Exists}]
      initContainers:
        # Writes this node's configuration file, with the current members as its peers.
        - name: configure
          image: quorate
          imagePullPolicy: IfNotPresent
          command: [/usr/bin/quorate-services, configure, /etc/quorate/quorate.yaml, /members/peers, /run/quorate/quorate.yaml]
          env: [{name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}]
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}, seLinuxOptions: {type: spc_t}}
          volumeMounts:
            - {name: config, mountPath: /etc/quorate, readOnly: true}
            - {name: members, mountPath: /members, readOnly: true}
            - {name: run, mountPath: /run/quorate}
      containers:
        - name: quorate
          image: quorate
          imagePullPolicy: IfNotPresent
          args: [run, --config, /run/quorate/quorate.yaml]
          resources:
            # The CPU request is the daemon's scheduling weight on a saturated node. There is no
            # limit, because a throttled daemon loses its lease.
            requests: {cpu: 100m, memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            # deploy/image/Dockerfile explains each one. Add SYS_RESOURCE on Linux before 5.11.
            capabilities: {drop: [ALL], add: [NET_ADMIN, NET_RAW, SYS_ADMIN, IPC_LOCK]}
            # SELinux denies BPF to ordinary containers. Without SELinux this has no effect.
            seLinuxOptions: {type: spc_t}
          # No liveness probe: a restart cannot restore a lost quorum, and briefly costs a vote.
          readinessProbe:
            httpGet: {host: 127.0.0.1, port: 7961, path: /readyz}
            periodSeconds: 2
          volumeMounts:
            - {name: config, mountPath: /etc/quorate, readOnly: true}
            - {name: key, mountPath: /key, readOnly: true}
            - {name: data, mountPath: /var/lib/quorate}
            - {name: run, mountPath: /run/quorate}
      volumes:
        - name: config
          configMap: {name: quorate}
        # Written by quorate-services, so that a new node finds the cluster even after all of the
        # original nodes are gone.
        - name: members
          configMap: {name: quorate-members, optional: true}
        - name: key
          secret: {secretName: quorate-key, defaultMode: 0600}
        # The node's Raft state. It must outlive the pod and must never be copied to another host.
        # The paths differ from those of the control plane's quorate, which may run on this host.
        - name: data
          hostPath: {path: /var/lib/quorate-nodes, type: DirectoryOrCreate}
        - name: run
          hostPath: {path: /run/quorate-nodes, type: DirectoryOrCreate}
