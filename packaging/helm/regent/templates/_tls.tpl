{{/* Why PostgreSQL gets no certificate from the chart. It is empty if it gets one. */}}
{{- define "regent.whyNoTLS" -}}
{{- $config := .Values.config }}
{{- if not .Values.tls.enabled -}}
tls.enabled is false
{{- else if pick (merge dict ($config.postgresql.parameters | default dict) ((($config.bootstrap.dcs).postgresql).parameters | default dict))
  "ssl" "ssl_cert_file" "ssl_key_file" -}}
config sets ssl, ssl_cert_file or ssl_key_file itself
{{- else if and (include "regent.offline" .) (not .Values.tls.existingSecret) -}}
the chart can't read the namespace, as under `helm template`, and so needs tls.existingSecret
{{- end }}
{{- end }}

{{/* The Secret with the members' certificate. It is empty if there is none. */}}
{{- define "regent.tlsSecret" -}}
{{- if not (include "regent.whyNoTLS" .) }}{{ .Values.tls.existingSecret | default (print .Release.Name "-server-tls") }}{{ end }}
{{- end }}

{{/* It has no namespace by default, so a copy of the application's Secret doesn't lead to the original cluster. */}}
{{- define "regent.serverName" -}}
{{ .Values.tls.serverName | default .Release.Name }}
{{- end }}

{{- define "regent.tlsConfig" -}}
{{- if include "regent.tlsSecret" . }}
{{- $copy := "/var/run/regent/server.pem" }}
{{- $authority := "/etc/regent-secrets/tls/ca.crt" }}
regent:
  container: {tls_dir: /etc/regent-secrets/tls, tls_copy: {{ $copy }}}
  {{- if .Values.tls.required }}
  verify_members: true
  members_tls_name: {{ include "regent.serverName" . | quote }}
  {{- end }}
postgresql:
  parameters: {ssl: "on", ssl_cert_file: {{ $copy }}, ssl_key_file: {{ $copy }}}
  {{- if .Values.tls.required }}
  # The members connect to addresses, which the certificate can't name.
  authentication:
    superuser: {sslmode: verify-ca, sslrootcert: {{ $authority }}}
    replication: {sslmode: verify-ca, sslrootcert: {{ $authority }}}
restapi: {certfile: {{ $copy }}}
ctl: {cacert: {{ $authority }}}
  {{- end }}
{{- end }}
{{- end }}
