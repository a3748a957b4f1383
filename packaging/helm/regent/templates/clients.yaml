{{- /* The certificates and the application's Secret are in one file, because they must have the same new authority. */}}
{{- include "regent.defaults" . }}
{{- $name := .Release.Name }}
{{- $namespace := .Release.Namespace }}
{{- $keep := dict "root" . "annotations" (dict "helm.sh/resource-policy" "keep") }}
{{- $tls := include "regent.tlsSecret" . }}
{{- $authority := "" }}

{{- if and $tls (not .Values.tls.existingSecret) }}
  {{- with (lookup "v1" "Secret" $namespace (print $name "-authority")).data }}
    {{- $authority = buildCustomCert (get . "ca.crt") (get . "ca.key") }}
  {{- else }}
    {{- if lookup "v1" "Secret" $namespace $tls }}
      {{- fail (printf "the Secret %s-authority is gone, and clients would not trust a new authority; restore it, or delete the Secret %s too" $name $tls) }}
    {{- end }}
    {{- $authority = genCA (print $name " authority") 10950 }}
  {{- end }}

  {{- $names := concat (list (include "regent.serverName" .) "localhost") .Values.tls.extraNames }}
  {{- range $service := list $name (print $name "-replicas") (printf "*.%s-members" $name) }}
    {{- range list "" ".NS" ".NS.svc" ".NS.svc.cluster.local" }}
      {{- $names = print $service (replace "NS" $namespace .) | append $names | uniq }}
    {{- end }}
  {{- end }}
  {{- $addresses := list }}
  {{- range $names }}
    {{- if regexMatch "^[0-9.]+$|:" . }}{{ $addresses = append $addresses . }}{{ end }}
  {{- end }}

  {{- /* The certificate stays until the last third of its life, unless it would be issued differently. */}}
  {{- $old := lookup "v1" "Secret" $namespace $tls }}
  {{- $data := $old.data }}
  {{- $request := list $names .Values.tls.days $authority.Cert | toJson | sha256sum }}
  {{- $renew := dig "metadata" "annotations" "regent/renew-after" "" $old }}
  {{- $layout := "2006-01-02T15:04:05Z" }}
  {{- if or (ne $request (dig "metadata" "annotations" "regent/request" "" $old)) (lt $renew (dateInZone $layout now "UTC")) }}
    {{- $new := genSignedCert $name $addresses $names (int .Values.tls.days) $authority }}
    {{- $data = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) "ca.crt" (b64enc $authority.Cert) }}
    {{- $renew = dateInZone $layout (dateModify (printf "%dh" (mul .Values.tls.days 16)) now) "UTC" }}
  {{- end }}
---
# No pod mounts this. It outlives the release, because the clients trust it.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-authority
  {{- include "regent.metadata" $keep | nindent 2 }}
data: {ca.crt: {{ b64enc $authority.Cert }}, ca.key: {{ b64enc $authority.Key }}}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $tls }}
  {{- include "regent.metadata" (dict "root" . "annotations" (dict "regent/request" $request "regent/renew-after" $renew)) | nindent 2 }}
data: {{ toJson $data }}
{{- end }}

{{- with .Values.application.database }}
  {{- $user := include "regent.applicationUser" $ }}
  {{- $host := include "regent.serverName" $ }}
  {{- $data := dict "host" $host "port" "5432" "dbname" . "username" $user }}
  {{- $login := $user }}
  {{- if not $.Values.application.existingSecret }}
    {{- $password := lookup "v1" "Secret" $namespace (print $name "-app") | dig "data" "password" "" | b64dec | default (randAlphaNum 32) }}
    {{- $_ := set $data "password" $password }}
    {{- $login = print $user ":" (urlquery $password | replace "+" "%20") }}
  {{- end }}
  {{- $query := empty $tls | ternary "" (printf "?sslmode=verify-full&sslrootcert=/etc/regent-clients/%s/ca.crt" $name) }}
  {{- $_ := printf "postgresql://%s@%s:5432/%s%s" $login $host . $query | set $data "uri" }}
  {{- $_ := printf "postgresql://%s@%s-replicas:5432/%s%s" $login $name . $query | set $data "uri-reads" }}
  {{- with $authority }}{{ $_ := set $data "ca.crt" .Cert }}{{ end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-app
  {{- include "regent.metadata" $keep | nindent 2 }}
data:
  {{- range $key, $value := $data }}
  {{ $key }}: {{ b64enc $value | quote }}
  {{- end }}
{{- end }}
