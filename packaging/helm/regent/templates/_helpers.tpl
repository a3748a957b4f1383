{{/* Every object has these labels, including the volume claims and those that the agents create. */}}
{{- define "regent.labels" -}}
app.kubernetes.io/name: regent
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{/* The agents watch all that has these labels, so the chart's own ConfigMap and Services lack cluster-name. */}}
{{- define "regent.podLabels" -}}
{{ include "regent.labels" . }}
cluster-name: {{ quote .Release.Name }}
{{- end }}

{{- define "regent.metadata" -}}
namespace: {{ quote .Release.Namespace }}
labels: {{- include "regent.labels" . | nindent 2 }}
{{- end }}

{{- define "regent.secret" -}}
{{ .Values.existingSecret | default (print .Release.Name "-passwords") }}
{{- end }}

{{/* The values that a release can't change. */}}
{{- define "regent.fixed" -}}
{{ dict "useEndpoints" .Values.useEndpoints "storage.size" .Values.storage.size "storage.className" (.Values.storage.className | default "") | toJson }}
{{- end }}

{{/* Not empty if a volume claim of this release exists. */}}
{{- define "regent.hasVolumes" -}}
{{- range until 9 }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $.Release.Name .) }}yes{{ end }}
{{- end }}
{{- end }}

{{/*
The chart's part of patroni.yml. The data directory is below the volume's root, because the root belongs to another user and has
lost+found. The journal and retained data directories are its siblings, so they are on the volume too.
*/}}
{{- define "regent.config" -}}
scope: {{ quote .Release.Name }}
kubernetes:
  labels: {{- include "regent.labels" . | nindent 4 }}
  use_endpoints: {{ .Values.useEndpoints }}
  ports: [{name: postgresql, port: 5432}]
restapi:
  listen: "*:8008"
postgresql:
  listen: "*:5432"
  data_dir: /var/lib/regent/data
  use_unix_socket: true
{{- end }}
