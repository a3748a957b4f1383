# The agents create the objects that hold the cluster's state. The chart has none of them, so Helm never overwrites them.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-files
  {{- include "regent.metadata" . | nindent 2 }}
data:
  patroni.yml: |
    {{- mergeOverwrite (deepCopy .Values.config) (include "regent.config" . | fromYaml) | toYaml | nindent 4 }}
