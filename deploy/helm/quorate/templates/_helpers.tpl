{{- define "quorate.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | toJson }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{- define "quorate.labels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ toJson .Release.Name }}
app.kubernetes.io/version: {{ .Chart.AppVersion | replace "+" "_" | toJson }}
app.kubernetes.io/managed-by: {{ toJson .Release.Service }}
helm.sh/chart: {{ printf "quorate-%s" .Chart.Version | replace "+" "_" | toJson }}
{{- end }}

{{- define "quorate.podLabels" -}}
{{ merge (dict) (.Values.podLabels | default (dict)) (include "quorate.labels" . | fromYaml) | toYaml }}
{{- end }}

{{- /* The hooks share these settings, so a value that keeps pods from starting fails there first. */}}
{{- define "quorate.scheduling" -}}
hostNetwork: true
nodeSelector: {{ toJson .Values.nodeSelector }}
priorityClassName: {{ toJson .Values.priorityClassName }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- end }}

{{- /*
A capability in the spelling that every container runtime understands. A runtime may ignore a name
that it does not know, so a misspelled one is rejected here.
*/}}
{{- define "quorate.capability" -}}
{{- $name := upper . | trimPrefix "CAP_" }}
{{- $known := list "ALL" "AUDIT_CONTROL" "AUDIT_READ" "AUDIT_WRITE" "BLOCK_SUSPEND" "BPF" "CHECKPOINT_RESTORE"
  "CHOWN" "DAC_OVERRIDE" "DAC_READ_SEARCH" "FOWNER" "FSETID" "IPC_LOCK" "IPC_OWNER" "KILL" "LEASE"
  "LINUX_IMMUTABLE" "MAC_ADMIN" "MAC_OVERRIDE" "MKNOD" "NET_ADMIN" "NET_BIND_SERVICE" "NET_BROADCAST"
  "NET_RAW" "PERFMON" "SETFCAP" "SETGID" "SETPCAP" "SETUID" "SYSLOG" "SYS_ADMIN" "SYS_BOOT"
  "SYS_CHROOT" "SYS_MODULE" "SYS_NICE" "SYS_PACCT" "SYS_PTRACE" "SYS_RAWIO" "SYS_RESOURCE" "SYS_TIME"
  "SYS_TTY_CONFIG" "WAKE_ALARM" }}
{{- if not (has $name $known) }}
{{- fail (printf "daemon.extraCapabilities has %q, but a capability must be one of %v" . $known) }}
{{- end }}
{{- toJson $name }}
{{- end }}

{{- /* The configuration file that all nodes share. */}}
{{- define "quorate.config" -}}
key_file: /key/cluster.key
http: 127.0.0.1:7961
{{ toYaml .Values.config }}
{{- end }}

{{- /* The flags of the controller. */}}
{{- define "quorate.servicesArgs" -}}
- --nodes
- --http=[$(HOST_IP)]:7962
{{- if ne .Release.Namespace "quorate" }}
- --namespace={{ .Release.Namespace }}
{{- end }}
{{- if ne .Values.services.class "quorate/vip" }}
- --class={{ .Values.services.class }}
{{- end }}
{{- if .Values.services.unclassed }}
- --unclassed
{{- end }}
{{- if .Values.services.ignoreExcludeLB }}
- --ignore-exclude-lb
{{- end }}
{{- /* The value is absent after an upgrade from an earlier chart with --reuse-values. */}}
{{- if hasKey .Values.services "voterSelector" }}
{{- if ne .Values.services.voterSelector "node-role.kubernetes.io/control-plane" }}
- {{ printf "--voter-selector=%s" .Values.services.voterSelector | toJson }}
{{- end }}
{{- end }}
{{- include "quorate.checkExtraArgs" . }}
{{- range .Values.services.extraArgs }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- /* Rejects a flag that contradicts the permissions, the policies or the volumes. */}}
{{- define "quorate.checkExtraArgs" -}}
{{- $fixed := dict "class" .Values.services.class "namespace" .Release.Namespace "socket" "/run/quorate/quorate.sock" "kubeconfig" "" }}
{{- $previous := "" }}
{{- range $arg := .Values.services.extraArgs }}
{{- range $flag, $value := $fixed }}
{{- $setting := $arg }}
{{- if regexMatch (printf "^--?%s$" $flag) $previous }}
{{- $setting = printf "%s=%s" $previous $arg }}
{{- end }}
{{- if and (regexMatch (printf "^--?%s=" $flag) $setting) (not (regexMatch (printf `^--?%s=\Q%s\E$` $flag $value) $setting)) }}
{{- fail (printf "services.extraArgs has %s, but the chart needs %q: remove the flag, or for a class set services.class" $setting $value) }}
{{- end }}
{{- end }}
{{- $previous = $arg }}
{{- end }}
{{- end }}
