{{- include "regent.defaults" . }}
{{- $backup := .Values.backup }}
{{- $restore := .Values.restore }}
{{- $all := include "regent.repositories" . | fromYaml }}

{{- if and (not $all.backup) (or $backup.s3.existingSecret $backup.s3.endpoint $backup.s3.path) }}
  {{- fail "backup.s3.bucket is required with the other values of backup.s3" }}
{{- end }}
{{- if and (not $all.restore) (or $restore.namespace $restore.time $restore.s3) }}
  {{- fail "restore.release is required with the other values of restore" }}
{{- end }}

{{- range $use, $repository := $all }}
  {{- if not .bucket }}{{ fail (printf "%s.s3.bucket is required" $use) }}{{ end }}
  {{- if eq (get .options "repo1-s3-key-type" | default "shared") "shared" }}
    {{- $value := print $use ".s3.existingSecret" }}
    {{- $secret := required (print $value " is required: a Secret with access-key-id and secret-access-key") .existingSecret }}
    {{- include "regent.checkSecret" (dict "root" $ "value" $value "secret" $secret "keys" (list "access-key-id" "secret-access-key")) }}
  {{- end }}
  {{- range keys (get $.Values $use).options }}
    {{- if not (regexMatch "^[a-z][a-z0-9-]*$" .) }}
      {{- fail (printf "%s.options.%s is not the name of an option of pgBackRest" $use .) }}
    {{- else if regexMatch "^(stanza|pg1-.*|repo1-(type|path|cipher-.*|storage-(port|ca-file)|s3-(bucket|endpoint|region|key|key-secret)))$" . }}
      {{- fail (printf "%s.options.%s can't be set: it comes from the chart, %s.s3 or its Secret" $use . $use) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if $all.backup }}
  {{- range list "archive_mode" "archive_command" "archive_library" }}
    {{- if hasKey ($.Values.config.postgresql.parameters | default dict) . }}
      {{- fail (printf "config.postgresql.parameters.%s can't be set with backup.s3.bucket: the backups need pgBackRest's archive" .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- $fields := regexFindAll "\\S+" $backup.schedule -1 }}
{{- $valid := eq (len $fields) 5 }}
{{- range $i, $field := $valid | ternary $fields list }}
  {{- range splitList "," $field }}
    {{- $valid = and $valid (regexMatch "^(\\*|[0-9]+(-[0-9]+)?)(/[1-9][0-9]*)?$" .) }}
    {{- $least := index (list 0 0 1 1 0) $i }}
    {{- range regexFindAll "[0-9]+" (splitList "/" . | first) -1 }}
      {{- $valid = and $valid (ge (atoi .) $least) (le (atoi .) (index (list 59 23 31 12 6) $i)) }}
      {{- $least = atoi . }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if or (not $valid) (regexMatch " (3[01] 0?2|31 (0?[469]|11)) \\*$" (join " " $fields)) }}
  {{- fail "backup.schedule must be like \"30 2 * * *\": minute 0-59, hour 0-23, an existing day of the month, month 1-12, day of the week 0-6" }}
{{- end }}

{{- with $all.restore }}
  {{- if $.Values.config.bootstrap.method }}
    {{- fail "config.bootstrap.method can't be set with restore.release" }}
  {{- end }}
  {{- if and $all.backup (eq .stanza $.Release.Name) (eq .url (replace "@NAMESPACE@" $.Release.Namespace $all.backup.url)) }}
    {{- fail "restore names this release's own backups, and the new cluster would write to them; give it a new backup.s3.path, and the old one in restore.s3.path" }}
  {{- end }}
{{- end }}
{{- with $restore.time }}
  {{- if or (not (regexMatch "^.{19}(\\.[0-9]+)?(Z|[+-][01][0-9](:?[0-5][0-9])?)$" .)) (toDate "2006-01-02 15:04:05" (trunc 19 . | replace "T" " ")).IsZero }}
    {{- fail "restore.time must be a time with its offset, such as \"2026-12-24 10:00:00+01\"" }}
  {{- end }}
{{- end }}
