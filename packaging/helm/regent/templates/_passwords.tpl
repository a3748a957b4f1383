{{/*
No manifest has a generated password, or a rollback or another rendering would replace it. Where the chart can read the
cluster, a hook creates the Secret. Where it can't, the Secret lacks the passwords, and the first pod adds them.
*/}}

{{/* Not empty if the chart can read the cluster. Only then does a list have items, even in a namespace that doesn't exist yet. */}}
{{- define "regent.canRead" -}}
{{- if or (lookup "v1" "ServiceAccount" .Release.Namespace "default") (hasKey (lookup "v1" "Pod" .Release.Namespace "") "items") }}yes{{ end }}
{{- end }}

{{/* The annotations of a Secret with generated passwords. The volumes outlive the release, and their roles have these passwords. */}}
{{- define "regent.passwordAnnotations" -}}
helm.sh/resource-policy: keep
{{- if include "regent.canRead" . }}
helm.sh/hook: pre-install,pre-upgrade
{{- end }}
{{- end }}

{{/* The Secrets to which the pods add passwords, as a list. */}}
{{- define "regent.unfilled" -}}
{{- if not (or .Values.existingSecret (include "regent.canRead" .)) }}
- {{ include "regent.secret" . }}
{{- if and .Values.application.database (not .Values.application.existingSecret) }}
- {{ .Release.Name }}-app
{{- end }}
{{- end }}
{{- end }}

{{/* The application's URIs by their keys. It takes root, and login as it stands in a URI. */}}
{{- define "regent.uris" -}}
{{- $name := .root.Release.Name }}
{{- $query := include "regent.tlsSecret" .root | empty | ternary "" (printf "?sslmode=verify-full&sslrootcert=/etc/regent-clients/%s/ca.crt" $name) }}
{{- range $key, $host := dict "uri" (include "regent.serverName" .root) "uri-reads" (print $name "-replicas") }}
{{ $key }}: {{ printf "postgresql://%s@%s:5432/%s%s" $.login $host $.root.Values.application.database $query | quote }}
{{- end }}
{{- end }}

{{/* The init container that adds the passwords, as a list. */}}
{{- define "regent.passwordsContainer" -}}
{{- if include "regent.unfilled" . }}
- name: regent-passwords
  image: {{ quote .Values.image }}
  command: [/bin/bash, /etc/regent/generate-passwords]
  resources: {{ toJson .Values.resources }}
  {{- pick (include "regent.container" . | fromYaml) "securityContext" "volumeMounts" | toYaml | nindent 2 }}
{{- end }}
{{- end }}
