{{- include "regent.defaults" . }}
{{- $all := dict (include "regent.filesName" .) (include "regent.files" . | fromYaml) }}
{{- /* A pod that is not replaced yet keeps its files, so that it can start again if the rollout gets stuck. */}}
{{- range until 9 }}
  {{- range lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $.Release.Name .) | dig "spec" "volumes" list }}
    {{- if and (eq .name "files") .configMap (not (hasKey $all .configMap.name)) }}
      {{- with lookup "v1" "ConfigMap" $.Release.Namespace .configMap.name }}
        {{- $_ := set $all .metadata.name .data }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- /* The agents create the objects that hold the cluster's state. The chart has none of them, so Helm never overwrites them. */}}
{{- range $name, $files := $all }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "regent.metadata" (dict "root" $) | nindent 2 }}
data: {{- toYaml $files | nindent 2 }}
{{- end }}
