{{- include "regent.defaults" . }}
{{- $name := include "regent.secret" . }}
{{- $keys := list "superuser-password" "replication-password" "restapi-password" }}
{{- $old := lookup "v1" "Secret" .Release.Namespace $name }}
{{- include "regent.checkSecret" (dict "root" . "value" "existingSecret" "secret" $name "keys" $keys) }}
{{- if not .Values.existingSecret }}
{{- if and (not $old) (include "regent.hasVolumes" .) }}
  {{- fail (printf "the cluster has volumes but no Secret %s, and new passwords would not match its data; set existingSecret to a Secret with the old ones" $name) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  # The volumes outlive the release, and their roles have these passwords.
  {{- include "regent.metadata" (dict "root" . "annotations" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
data:
  {{- range $keys }}
  {{ . }}: {{ dig "data" . (randAlphaNum 32 | b64enc) $old | quote }}
  {{- end }}
{{- end }}
