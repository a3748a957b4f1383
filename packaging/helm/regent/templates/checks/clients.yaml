{{- include "regent.defaults" . }}
{{- $tls := .Values.tls }}

{{- with $why := include "regent.whyNoTLS" . }}
  {{- range list "required" "existingSecret" }}
    {{- if get $tls . }}{{ fail (printf "tls.%s can't be set, because %s" . $why) }}{{ end }}
  {{- end }}
{{- end }}
{{- $keys := list "tls.crt" "tls.key" (ternary "ca.crt" "" $tls.required) | compact }}
{{- include "regent.checkSecret" (dict "root" . "value" "tls.existingSecret" "secret" $tls.existingSecret "keys" $keys) }}
{{- if and $tls.required (not .Values.config.postgresql.pg_hba) }}
  {{- fail "tls.required needs the rules in config.postgresql.pg_hba, because the chart puts its own before them" }}
{{- end }}

{{- /* During a rollout, old and new pods must accept each other. */}}
{{- range until 9 }}
  {{- with lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $.Release.Name .) }}
    {{- $secret := "" }}
    {{- range .spec.volumes }}{{ if eq .name "tls" }}{{ $secret = (.secret).secretName }}{{ end }}{{ end }}
    {{- $verifies := false }}
    {{- range .spec.containers }}{{ if eq .name "regent" }}{{ $verifies = eq .readinessProbe.httpGet.scheme "HTTPS" }}{{ end }}{{ end }}
    {{- if and (or $tls.required $verifies) (ne $secret (include "regent.tlsSecret" $)) (not .metadata.deletionTimestamp) }}
      {{- fail (printf "tls.required must be false on all pods while the certificate's Secret is added, replaced or removed, or %s and the new pods would refuse each other; make that two upgrades, each with --wait" .metadata.name) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- with .Values.application }}
  {{- if and (or .user .existingSecret) (not .database) }}
    {{- fail "application.database is required with application.user or application.existingSecret" }}
  {{- else if regexMatch "^(postgres|template[01])$" .database }}
    {{- fail (printf "application.database can't be %s, which belongs to PostgreSQL" .database) }}
  {{- else if regexMatch "^(postgres|replicator|public|none|pg_.*)$" (include "regent.applicationUser" $) }}
    {{- fail (printf "application.user can't be %s, which is reserved" (include "regent.applicationUser" $)) }}
  {{- else if eq .existingSecret (print $.Release.Name "-app") }}
    {{- fail (printf "application.existingSecret can't be %s, which the chart writes" .existingSecret) }}
  {{- else if and .database (not .existingSecret) (include "regent.offline" $) }}
    {{- fail "application.existingSecret is required, because the chart can't read the namespace, as under `helm template`" }}
  {{- end }}
  {{- include "regent.checkSecret" (dict "root" $ "value" "application.existingSecret" "secret" .existingSecret "keys" (list "password")) }}
{{- end }}
