{{/* The chart's volumes by name, each with its path and, unless it is a claim, its source. */}}
{{- define "regent.volumes" -}}
{{- /* Mounted files belong to root. Only with an fsGroup does their group include the pod's user. */}}
{{- $grouped := not (empty (.Values.podSecurityContext).fsGroup) }}
data: {path: /var/lib/regent}
files:
  path: /etc/regent
  source: {configMap: {name: {{ include "regent.filesName" . }}, defaultMode: {{ ternary 0640 0644 $grouped }}}}
sockets: {path: /var/run/postgresql, source: {emptyDir: {}}}
tmp: {path: /tmp, source: {emptyDir: {}}}
# The default of 64 MB is too small for parallel queries.
shm: {path: /dev/shm, source: {emptyDir: {medium: Memory}}}
# This has the files that the script start makes from Secrets.
private: {path: /var/run/regent, source: {emptyDir: {medium: Memory}}}
{{- if include "regent.namesUser" . }}
regent-user: {path: /etc/passwd, subPath: passwd, source: {emptyDir: {}}}
{{- end }}
regent-passwords:
  path: /etc/regent-secrets/passwords
  source: {secret: {secretName: {{ include "regent.secret" . | quote }}, defaultMode: {{ ternary 0440 0444 $grouped }}}}
{{- $secrets := dict "tls" (include "regent.tlsSecret" .) }}
{{- if .Values.application.database }}
  {{- $_ := .Values.application.existingSecret | default (print .Release.Name "-app") | set $secrets "application" }}
{{- end }}
{{- range $use, $repository := include "regent.repositories" . | fromYaml }}
  {{- $_ := set $secrets $use $repository.existingSecret }}
{{- end }}
{{- range $name, $secret := $secrets }}
{{- if $secret }}
{{ $name }}:
  path: /etc/regent-secrets/{{ $name }}
  source:
    secret:
      secretName: {{ quote $secret }}
      defaultMode: {{ ternary 0440 0444 $grouped }}
      # An existing cluster starts without these.
      optional: {{ has $name (list "application" "restore") }}
{{- end }}
{{- end }}
{{- end }}

{{/* The chart's variables. */}}
{{- define "regent.env" -}}
- name: PATRONI_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
# This is in no file, so a copy of the release in another namespace is a cluster of its own.
- name: PATRONI_KUBERNETES_NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
- name: POD_IP
  valueFrom: {fieldRef: {fieldPath: status.podIP}}
# An IPv6 address needs the brackets, and Regent drops them from an IPv4 address.
- {name: PATRONI_POSTGRESQL_CONNECT_ADDRESS, value: "[$(POD_IP)]:5432"}
- {name: PATRONI_RESTAPI_CONNECT_ADDRESS, value: "[$(POD_IP)]:8008"}
# These are for scripts and older images. The agent prefers the mounted passwords, which follow the Secret.
{{- range $login, $user := dict "superuser" "postgres" "replication" "replicator" "restapi" "operator" }}
- {name: PATRONI_{{ upper $login }}_USERNAME, value: {{ $user }}}
- name: PATRONI_{{ upper $login }}_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ include "regent.secret" $ | quote }}, key: {{ $login }}-password}}
{{- end }}
{{- with .Values.zones.siteLabel }}
- name: PATRONI_SITE
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}}
{{- end }}
{{- with (include "regent.repositories" . | fromYaml).backup }}
- {name: PGBACKREST_CONFIG, value: /var/run/regent/backup.conf}
- {name: REGENT_BACKUP_REPOSITORY, value: {{ replace "@NAMESPACE@" "$(PATRONI_KUBERNETES_NAMESPACE)" .url | quote }}}
{{- end }}
{{- end }}

{{/* What the containers regent and backup have in common. */}}
{{- define "regent.container" -}}
image: {{ quote .Values.image }}
workingDir: /var/lib/regent
env:
  {{- include "regent.env" . | nindent 2 }}
  {{- range .Values.extraEnv }}
  - {{ toJson . }}
  {{- end }}
{{- with .Values.extraEnvFrom }}
envFrom: {{ toJson . }}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
volumeMounts:
  {{- range $name, $volume := include "regent.volumes" . | fromYaml }}
  - {name: {{ $name }}, mountPath: {{ $volume.path }}{{ with $volume.subPath }}, subPath: {{ . }}{{ end }}{{ if hasPrefix "/etc/" $volume.path }}, readOnly: true{{ end }}}
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
