{{- $name := include "regent.secret" . }}
{{- $keys := list "superuser-password" "replication-password" "restapi-password" }}
{{- $old := lookup "v1" "Secret" .Release.Namespace $name }}
{{- range $keys }}
  {{- if and $old (not (dig "data" . "" $old)) }}
    {{- fail (printf "the Secret %s lacks the key %s" $name .) }}
  {{- end }}
{{- end }}
{{- if not .Values.existingSecret }}
{{- if and (not $old) (include "regent.hasVolumes" .) }}
  {{- fail (printf "the cluster has volumes but no Secret %s, and new passwords would not match its data; set existingSecret to a Secret with the old ones" $name) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "regent.metadata" . | nindent 2 }}
  annotations:
    # The volumes outlive the release, and their roles have these passwords.
    helm.sh/resource-policy: keep
data:
  {{- range $keys }}
  {{ . }}: {{ dig "data" . (randAlphaNum 32 | b64enc) $old | quote }}
  {{- end }}
{{- end }}
