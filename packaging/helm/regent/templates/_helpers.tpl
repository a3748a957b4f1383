{{/* Every template begins with this. It adds the sections that `helm upgrade --reuse-values` lacks after an older chart. */}}
{{- define "regent.defaults" -}}
{{- range $name, $section := .Files.Get "files/generated/defaults.yaml" | fromYaml }}
  {{- $_ := get $.Values $name | default dict | mergeOverwrite $section | set $.Values $name }}
{{- end }}
{{- end }}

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

{{/* An object's metadata without its name. It takes root, and optionally more labels and annotations. */}}
{{- define "regent.metadata" -}}
namespace: {{ quote .root.Release.Namespace }}
labels: {{ merge (include "regent.labels" .root | fromYaml) (.labels | default dict) (.root.Values.labels | default dict) | toJson }}
{{- with merge dict (.annotations | default dict) (.root.Values.annotations | default dict) }}
annotations: {{ toJson . }}
{{- end }}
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

{{/* Not empty if the chart can't keep what it generates, as far as it can tell: under `helm template`, no Secret is found. */}}
{{- define "regent.offline" -}}
{{- if and .Values.existingSecret (not (lookup "v1" "Secret" .Release.Namespace .Values.existingSecret))
  (not (lookup "v1" "ServiceAccount" .Release.Namespace "default")) }}yes{{ end }}
{{- end }}

{{- define "regent.applicationUser" -}}
{{ .Values.application.user | default .Values.application.database }}
{{- end }}

{{/* Fails if a Secret exists and lacks a key. It takes root, the name of the value, the Secret's name, and keys. */}}
{{- define "regent.checkSecret" -}}
{{- with and .secret (lookup "v1" "Secret" .root.Release.Namespace .secret) }}
  {{- $data := .data | default dict }}
  {{- range $.keys }}
    {{- if not (get $data . | b64dec | trim) }}{{ fail (printf "%s: the Secret %s lacks the key %s" $.value $.secret .) }}{{ end }}
  {{- end }}
{{- end }}
{{- end }}
