{{- /*
With default values this is the DaemonSet of deploy/kubernetes/services, whose files explain the
settings. tests/e2e/manifests checks that the two agree.
*/}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: quorate
  namespace: {{ toJson .Release.Namespace }}
  labels:
    {{- include "quorate.labels" . | nindent 4 }}
spec:
  # The selector is immutable: adding a label to it would break every upgrade.
  selector: {matchLabels: {app.kubernetes.io/name: quorate, app.kubernetes.io/component: nodes}}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 1}}
  template:
    metadata:
      labels:
        app.kubernetes.io/component: nodes
        {{- include "quorate.podLabels" . | nindent 8 }}
      annotations:
        # Restarts the pods when a node-local setting changes.
        quorate/config-checksum: {{ omit .Values.config "vips" "checks" "hooks" | toJson | sha256sum | toJson }}
        {{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "7962" }}
        {{- merge (dict) (.Values.podAnnotations | default (dict)) $scrape | toYaml | nindent 8 }}
    spec:
      {{- include "quorate.scheduling" . | nindent 6 }}
      tolerations: {{ toJson .Values.tolerations }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      terminationGracePeriodSeconds: 300
      serviceAccountName: quorate-services
      automountServiceAccountToken: false
      initContainers:
        - name: configure
          {{- include "quorate.image" . | nindent 10 }}
          command:
            - /usr/bin/quorate-services
            - bootstrap
            - --namespace=$(POD_NAMESPACE)
            - /etc/quorate/quorate.yaml
            - /members/peers
            - /run/quorate/quorate.yaml
          env:
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seLinuxOptions: {type: spc_t}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: api, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            - {name: config, mountPath: /etc/quorate, readOnly: true}
            - {name: members, mountPath: /members, readOnly: true}
            - {name: run, mountPath: /run/quorate}
      containers:
        - name: services
          {{- include "quorate.image" . | nindent 10 }}
          command: [/usr/bin/quorate-services]
          args:
            {{- include "quorate.servicesArgs" . | nindent 12 }}
          env:
            - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          resources: {{ toJson .Values.services.resources }}
          ports: [{name: metrics, containerPort: 7962}]
          readinessProbe: {httpGet: {port: 7962, path: /readyz}, periodSeconds: 2, timeoutSeconds: 2}
          livenessProbe: {httpGet: {port: 7962, path: /metrics}, periodSeconds: 20}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [NET_ADMIN]}
            seLinuxOptions: {type: spc_t}
          volumeMounts:
            - {name: run, mountPath: /run/quorate}
            - {name: api, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            - {name: pod, mountPath: /run/quorate-pod, readOnly: true}
        - name: quorate
          {{- include "quorate.image" . | nindent 10 }}
          args: [run, --config, /run/quorate/quorate.yaml]
          resources: {{ toJson .Values.daemon.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              add: [NET_ADMIN, NET_RAW, SYS_ADMIN, IPC_LOCK{{ range .Values.daemon.extraCapabilities }}, {{ include "quorate.capability" . }}{{ end }}]
            seLinuxOptions: {type: spc_t}
          readinessProbe:
            httpGet: {host: 127.0.0.1, port: 7961, path: /readyz}
            periodSeconds: 2
          lifecycle: {preStop: {exec: {command: [/usr/bin/quorate-services, pre-stop]}}}
          volumeMounts:
            - {name: pod, mountPath: /run/quorate-pod, readOnly: true}
            - {name: config, mountPath: /etc/quorate, readOnly: true}
            - {name: key, mountPath: /key, readOnly: true}
            - {name: data, mountPath: /var/lib/quorate}
            - {name: run, mountPath: /run/quorate}
      volumes:
        - name: pod
          emptyDir: {}
        - name: api
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
              - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
        - name: config
          configMap: {name: quorate}
        - name: members
          configMap: {name: quorate-members, optional: true}
        - name: key
          secret: {secretName: quorate-key, defaultMode: 0600}
        - name: data
          hostPath: {path: /var/lib/quorate-nodes, type: DirectoryOrCreate}
        - name: run
          hostPath: {path: /run/quorate-nodes, type: DirectoryOrCreate}
