{{- include "regent.defaults" . }}
{{- $name := include "regent.secret" . }}
{{- $keys := list "superuser-password" "replication-password" "restapi-password" }}
{{- $old := lookup "v1" "Secret" .Release.Namespace $name }}
{{- include "regent.checkSecret" (dict "root" . "value" "existingSecret" "secret" $name "keys" $keys) }}
{{- if not (or .Values.existingSecret $old) }}
{{- if include "regent.hasVolumes" . }}
  {{- fail (printf "the cluster has volumes but no Secret %s, and new passwords would not match those that its clients have; set existingSecret to a Secret with the old ones" $name) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "regent.metadata" (dict "root" . "annotations" (include "regent.passwordAnnotations" . | fromYaml)) | nindent 2 }}
{{- if include "regent.canRead" . }}
data:
  {{- range $keys }}
  {{ . }}: {{ randAlphaNum 32 | b64enc | quote }}
  {{- end }}
{{- end }}
{{- end }}
