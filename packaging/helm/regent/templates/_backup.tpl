{{/*
The repositories in use, as backup and restore. Each has the keys of backup.s3, and stanza, url and options.
The script start replaces @NAMESPACE@, so that a copy of the release in another namespace has its own repository.
*/}}
{{- define "regent.repositories" -}}
{{- $all := dict }}
{{- $backup := .Values.backup }}
{{- $own := dict "namespace" "@NAMESPACE@" "stanza" .Release.Name "options" $backup.options | mergeOverwrite (deepCopy $backup.s3) }}
{{- if $own.bucket }}
  {{- $_ := deepCopy $own | set $all "backup" }}
{{- end }}
{{- with .Values.restore }}
  {{- if .release }}
    {{- $source := dict "namespace" (.namespace | default $.Release.Namespace) "stanza" .release "options" .options }}
    {{- $_ := mergeOverwrite (deepCopy $own) .s3 $source | set $all "restore" }}
  {{- end }}
{{- end }}
{{- range $all }}
  {{- $server := .endpoint | default (printf "s3.%s.amazonaws.com" .region) | trimPrefix "https://" | trimSuffix "/" | split ":" }}
  {{- $port := $server._1 | default "443" }}
  {{- $path := printf "/%s/%s" .path .namespace | clean }}
  {{- $_ := printf "https://%s:%s/%s%s" $server._0 $port .bucket $path | set . "url" }}
  {{- $defaults := dict "repo1-type" "s3" "repo1-path" $path "repo1-s3-bucket" .bucket "repo1-s3-region" .region
    "repo1-s3-endpoint" $server._0 "repo1-storage-port" $port "repo1-s3-uri-style" "path"
    "repo1-retention-full-type" "time" "repo1-retention-full" $backup.keepDays "repo1-bundle" true "start-fast" true
    "log-level-file" "off" "spool-path" "/var/lib/regent/spool" }}
  {{- if not (or (hasKey .options "compress-type") (hasKey .options "compress")) }}
    {{- $_ := merge $defaults (dict "compress-type" "zst" "compress-level" 1) }}
  {{- end }}
  {{- $_ := mergeOverwrite $defaults .options | set . "options" }}
{{- end }}
{{- toYaml $all }}
{{- end }}

{{/* pgBackRest's configuration for a repository. The script start appends the keys to its last section. */}}
{{- define "regent.pgbackrest" -}}
[{{ .stanza }}]
pg1-path=/var/lib/regent/data
pg1-socket-path=/var/run/postgresql

[global]
{{ range $name, $value := .options -}}
{{ $name }}={{ if kindIs "bool" $value }}{{ ternary "y" "n" $value }}{{ else if kindIs "string" $value }}{{ $value }}{{ else }}{{ int64 $value }}{{ end }}
{{ end -}}
{{- end }}

{{- define "regent.backupConfig" -}}
{{- if .Values.backup.s3.bucket }}
regent:
  backup: {max_age: {{ .Values.backup.maxAge }}}
  bootstrap: {check: bash /etc/regent/check-repository}
{{- end }}
{{- end }}

{{- define "regent.restoreConfig" -}}
{{- with .Values.restore.release }}
bootstrap:
  method: source
  source:
    command: pgbackrest --config=/var/run/regent/restore.conf --stanza={{ . }} restore
    keep_existing_recovery_conf: true
    no_params: true
regent:
  bootstrap: {restore_to: {{ $.Values.restore.time | default "latest" | quote }}, detach_subscriptions: true}
{{- end }}
{{- end }}
