{{/*
The part of patroni.yml that config can't change. The data directory is below the volume's root, because the root belongs to another
user and has lost+found. The journal and retained data directories are its siblings, so they are on the volume too.
*/}}
{{- define "regent.fixedConfig" -}}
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
  {{- if .Values.tls.required }}
  {{- range $key, $rules := .Values.config.postgresql }}
  {{- if and (hasPrefix "pg_hba" $key) $rules }}
  {{ $key }}: {{ prepend $rules "hostnossl all,replication all all reject" | toJson }}
  {{- end }}
  {{- end }}
  {{- end }}
regent:
  container:
    passwords_dir: /etc/regent-secrets/passwords
    dynamic: {{ .Values.dynamicConfig | default dict | toJson }}
{{- if .Values.application.database }}
bootstrap:
  {{- $own := .Values.config.bootstrap.post_bootstrap | default .Values.config.bootstrap.post_init | default "true" }}
  post_bootstrap: {{ print "bash /etc/regent/create-application " $own | quote }}
{{- end }}
{{- end }}

{{/* patroni.yml. Later parts override earlier ones. */}}
{{- define "regent.config" -}}
{{- $config := fromYaml "regent: {reinit_if_wal_removed: true, limit_member_slots: true, container: {echo_postgres_log: true}}" }}
{{- if .Values.backup.s3.bucket }}
  {{- $_ := .Files.Get "files/generated/backups.yaml" | replace "STANZA" .Release.Name | fromYaml | mergeOverwrite $config }}
{{- end }}
{{- range list "regent.tlsConfig" "regent.backupConfig" "regent.restoreConfig" }}
  {{- $_ := include . $ | fromYaml | mergeOverwrite $config }}
{{- end }}
{{- $own := deepCopy .Values.config }}
{{- /* An empty section, such as `parameters:` with only comments below it, would erase the chart's. */}}
{{- range $section := list $own $own.postgresql ($own.regent | default dict) }}
  {{- range $key, $value := $section }}
    {{- if kindIs "invalid" $value }}{{ $_ := unset $section $key }}{{ end }}
  {{- end }}
{{- end }}
{{- include "regent.fixedConfig" . | fromYaml | mergeOverwrite $config $own | toYaml }}
{{- end }}

{{/* The files in /etc/regent. */}}
{{- define "regent.files" -}}
{{- $files := dict "patroni.yml" (print (include "regent.config" .) "\n") "start" (.Files.Get "files/start") }}
{{- range $use, $repository := include "regent.repositories" . | fromYaml }}
  {{- $_ := include "regent.pgbackrest" $repository | set $files (print $use ".conf") }}
{{- end }}
{{- if .Values.backup.s3.bucket }}
  {{- $_ := tpl (.Files.Get "files/check-repository") . | set $files "check-repository" }}
{{- end }}
{{- if .Values.application.database }}
  {{- $_ := tpl (.Files.Get "files/create-application") . | set $files "create-application" }}
  {{- $_ := .Files.Get "files/generated/create-database.sql" | set $files "create-database.sql" }}
{{- end }}
{{- if include "regent.unfilled" . }}
  {{- $_ := tpl (.Files.Get "files/generate-passwords") . | set $files "generate-passwords" }}
{{- end }}
{{- toYaml $files }}
{{- end }}

{{/*
The ConfigMap's name changes with its files. That replaces the pods, and no pod gets files that need a volume which it lacks.
What applies only to a new cluster doesn't count.
*/}}
{{- define "regent.filesName" -}}
{{- $files := include "regent.files" . | fromYaml }}
{{- $config := omit (get $files "patroni.yml" | fromYaml) "bootstrap" }}
{{- $_ := unset $config.regent "bootstrap" }}
{{- .Release.Name }}-files-{{ list $config (omit $files "patroni.yml" "restore.conf") | toJson | sha256sum | trunc 10 }}
{{- end }}
