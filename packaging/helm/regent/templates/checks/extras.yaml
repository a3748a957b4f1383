{{- /* What passes through must leave the chart's own parts alone. The API server would refuse some of it only when a pod is replaced. */}}
{{- include "regent.defaults" . }}

{{- $labels := append (include "regent.podLabels" . | fromYaml | keys) "role" }}
{{- range $value, $reserved := dict "labels" $labels "podLabels" $labels "podAnnotations" (list "status") }}
  {{- range get $.Values $value | default dict | keys }}
    {{- if or (has . $reserved) (hasPrefix "regent/" .) }}{{ fail (printf "%s.%s can't be set: the chart or the agents set it" $value .) }}{{ end }}
  {{- end }}
{{- end }}

{{- $volumes := include "regent.volumes" . | fromYaml }}
{{- $taken := dict "variable" list "volume" (keys $volumes) "container" (list "regent" "backup" "regent-user") }}
{{- range include "regent.env" . | fromYamlArray }}{{ $_ := append $taken.variable .name | set $taken "variable" }}{{ end }}
{{- range $value, $kind := dict "extraEnv" "variable" "extraVolumes" "volume" "sidecars" "container" "initContainers" "container" }}
  {{- range get $.Values $value | default list }}
    {{- if has .name (get $taken $kind) }}{{ fail (printf "%s: the pod already has a %s %s" $value $kind .name) }}{{ end }}
    {{- $_ := append (get $taken $kind) .name | set $taken $kind }}
  {{- end }}
{{- end }}
{{- range .Values.extraEnv }}
  {{- if regexMatch "^PATRONI_(SCOPE|CONFIGURATION|POSTGRESQL_DATA_DIR|(POSTGRESQL|RESTAPI)_LISTEN|KUBERNETES_(.*LABEL.*|USE_ENDPOINTS|PORTS)|(ETCD3?|CONSUL|RAFT)_.*)$" .name }}
    {{- fail (printf "extraEnv: %s can't be set: the chart sets the names, addresses, data directory and the DCS" .name) }}
  {{- end }}
{{- end }}

{{- range $mount := .Values.extraVolumeMounts }}
  {{- range $volumes }}
    {{- if has (clean $mount.mountPath) (list .path "/var/lib/regent/data") }}
      {{- fail (printf "extraVolumeMounts: the chart uses %s" $mount.mountPath) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- range $value, $containers := pick .Values "sidecars" "initContainers" | merge (dict "extraVolumeMounts" (list (dict "volumeMounts" .Values.extraVolumeMounts))) }}
  {{- range $containers }}
    {{- range .volumeMounts }}
      {{- if not (has .name $taken.volume) }}{{ fail (printf "%s: there is no volume %s; add it to extraVolumes" $value .name) }}{{ end }}
    {{- end }}
  {{- end }}
{{- end }}
