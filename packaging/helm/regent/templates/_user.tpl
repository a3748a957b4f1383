{{/*
Not empty if the pod gets its own /etc/passwd, in which the pod's user is postgres. Peer authentication, initdb, psql and pgBackRest
all go by that name. A mounted file also serves `kubectl exec`, and CRI-O adds no name to it.
The values may have dealt with this already, by their own file or by a map for the number with which CRI-O names a user.
*/}}
{{- define "regent.namesUser" -}}
{{- $own := regexMatch ` [0-9]+ +postgres\b` (toJson .Values.config.postgresql.pg_ident) }}
{{- range .Values.extraVolumeMounts }}
  {{- if eq (clean .mountPath) "/etc/passwd" }}{{ $own = true }}{{ end }}
{{- end }}
{{- if not (or $own (eq (int64 (.Values.podSecurityContext).runAsUser) 999)) }}yes{{ end }}
{{- end }}

{{/* The pod's init containers, as JSON. The first writes that file, because a platform may pick the number only at admission. */}}
{{- define "regent.initContainers" -}}
{{- $all := concat (include "regent.passwordsContainer" . | fromYamlArray) (.Values.initContainers | default list) }}
{{- if include "regent.namesUser" . }}{{ $all = include "regent.userContainer" . | fromYaml | prepend $all }}{{ end }}
{{- toJson $all }}
{{- end }}

{{- define "regent.userContainer" -}}
name: regent-user
image: {{ quote .Values.image }}
workingDir: /
command:
  - /bin/bash
  - -euc
  - |
    grep -vE "^postgres:|^[^:]*:[^:]*:$UID:" /etc/passwd >/mnt/passwd
    echo "postgres:x:$UID:$(id -g)::/var/lib/postgresql:/bin/bash" >>/mnt/passwd
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
# Other resources would change the pod's class of service, or fail a quota.
resources: {{ toJson .Values.resources }}
volumeMounts: [{name: regent-user, mountPath: /mnt}]
{{- end }}
