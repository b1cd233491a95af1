{{- /*
The files in files/ are links to deploy/kubernetes/services, so the chart and the kustomization have
the same permissions and policies. This template adapts them to the release's namespace and class.
*/}}
{{- $namespace := .Release.Namespace }}
{{- $files := list "files/access.yaml" "files/bootstrap-access.yaml" "files/admission.yaml" }}
{{- if .Values.podMonitor.enabled }}
{{- $files = append $files "files/podmonitor.yaml" }}
{{- end }}
{{- range $file := $files }}
{{- $text := $.Files.Get $file
  | replace "namespace: quorate" (printf "namespace: %s" (toJson $namespace))
  | replace "'quorate/vip'" (printf "'%s'" $.Values.services.class)
  | replace "serviceaccount:quorate:" (printf "serviceaccount:%s:" $namespace) }}
{{- range splitList "\n---\n" $text }}
{{- $object := fromYaml . }}
{{- if has $object.kind (list "ServiceAccount" "Role" "RoleBinding") }}
{{- $_ := set $object.metadata "namespace" $namespace }}
{{- else if eq $object.kind "PodMonitor" }}
{{- $_ := set $object.metadata "labels" $.Values.podMonitor.labels }}
{{- end }}
---
{{ toYaml $object }}
{{- end }}
{{- end }}
