{{/* One line for each value that has no effect, or that puts the cluster at risk. */}}
{{- define "regent.warnings" -}}
{{- $known := .Files.Get "files/generated/settings.yaml" | fromYaml }}
{{- $dynamic := .Values.dynamicConfig | default dict }}

{{- range $prefix, $section := dict "" .Values.config "postgresql." .Values.config.postgresql "regent." (.Values.config.regent | default dict) }}
  {{- range $key, $value := $section }}
    {{- $path := print $prefix $key }}
    {{- $isMethod := and (eq $prefix "postgresql.") (kindIs "map" $value) }}
    {{- if or (has $path $known.local) $isMethod (kindIs "invalid" $value) }}
    {{- else if has $path $known.dynamic }}
config.{{ $path }} has no effect. Set dynamicConfig.{{ $path }}.
    {{- else }}
config.{{ $path }} has no effect, because it is none of Regent's settings.
    {{- end }}
  {{- end }}
{{- end }}
{{- range $name, $_ := .Values.config.postgresql.parameters }}
  {{- if has (lower $name) (list "listen_addresses" "port" "cluster_name" "hot_standby") }}
config.postgresql.parameters.{{ $name }} has no effect, because the agent sets it.
  {{- else if has (lower $name) $known.sharedParameters }}
config.postgresql.parameters.{{ $name }} has no effect. Set dynamicConfig.postgresql.parameters.{{ $name }}.
  {{- end }}
{{- end }}

{{- $local := (include "regent.config" . | fromYaml).postgresql }}
{{- range $key, $_ := omit ($dynamic.postgresql | default dict) "parameters" "use_slots" }}
  {{- if or (hasKey $local $key) (has $key $known.localOnly) }}
dynamicConfig.postgresql.{{ $key }} has no effect. Set config.postgresql.{{ $key }}.
  {{- end }}
{{- end }}
{{- range $name, $_ := ($dynamic.postgresql).parameters }}
  {{- if and (hasKey ($local.parameters | default dict) $name) (not (has (lower $name) $known.sharedParameters)) }}
dynamicConfig.postgresql.parameters.{{ $name }} has no effect, because config or the chart overrides it.
  {{- end }}
{{- end }}

{{- with lookup "v1" (ternary "Endpoints" "ConfigMap" .Values.useEndpoints) .Release.Namespace (print .Release.Name "-config") | dig "metadata" "annotations" "config" "" }}
  {{- include "regent.unapplied" (list "" ($.Values.config.bootstrap.dcs | default dict) (fromJson .) $dynamic) }}
{{- end }}

{{- range until (int .Values.members) }}
  {{- $claim := printf "data-%s-%d" $.Release.Name . }}
  {{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim | dig "spec" "resources" "requests" "storage" "" }}
    {{- if ne . $.Values.storage.size }}
storage.size has no effect on the existing claim {{ $claim }}, which asks for {{ . }}.
    {{- end }}
  {{- end }}
{{- end }}
{{- range $key, $rules := $local }}
  {{- if and (hasPrefix "pg_hba" $key) $rules (not (regexMatch `"\s*local\s+\S+\s+(all|postgres)\s+(peer|trust)\b` (toJson $rules | replace "\\t" " "))) }}
config.postgresql.{{ $key }} lacks `local all postgres peer`, so new passwords can lock the agents out.
  {{- end }}
{{- end }}
{{- if eq (toString .Values.enabled) "false" }}
enabled has no effect, unless it is the condition of a dependency.
{{- end }}
{{- if not (or (.Values.resources).requests (.Values.resources).limits) }}
resources is empty, so a node that is short of memory evicts these pods first.
{{- end }}
{{- end }}

{{/* Names the settings of bootstrap.dcs that an existing cluster doesn't have. It takes a path, and the sections there of
bootstrap.dcs, the cluster's dynamic configuration, and dynamicConfig. */}}
{{- define "regent.unapplied" -}}
{{- $prefix := index . 0 }}
{{- $live := index . 2 }}
{{- $declared := index . 3 }}
{{- range $key, $value := index . 1 }}
  {{- if kindIs "map" $value }}
    {{- $below := list (print $prefix $key ".") $value }}
    {{- range list (get $live $key) (get $declared $key) }}{{ $below = kindIs "map" . | ternary . dict | append $below }}{{ end }}
    {{- include "regent.unapplied" $below }}
  {{- else if not (or (kindIs "invalid" $value) (hasKey $declared $key) (eq (toJson $value) (toJson (get $live $key)))) }}
config.bootstrap.dcs.{{ $prefix }}{{ $key }} has no effect on an existing cluster. Set dynamicConfig.{{ $prefix }}{{ $key }}.
  {{- end }}
{{- end }}
{{- end }}
