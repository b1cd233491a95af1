apiVersion: v1
kind: ConfigMap
metadata: {name: quorate, namespace: {{ toJson .Release.Namespace }}}
data:
  quorate.yaml: |
    key_file: /key/cluster.key
    http: 127.0.0.1:7961
    {{- toYaml .Values.config | nindent 4 }}
