{{- include "regent.defaults" . }}
{{- $name := .Release.Name }}
{{- $resource := ternary "endpoints" "configmaps" .Values.useEndpoints }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote $name }}
  {{- include "regent.metadata" (dict "root" . "annotations" .Values.serviceAccount.annotations) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ quote $name }}
  {{- include "regent.metadata" (dict "root" .) | nindent 2 }}
rules:
  # Kubernetes can't limit a list by labels, or a creation by name.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [{{ $resource }}]
    verbs: [list, watch, create]
  - apiGroups: [""]
    resources: [{{ $resource }}]
    verbs: [patch]
    resourceNames:
      - {{ ternary $name (print $name "-leader") .Values.useEndpoints | quote }}
      - {{ $name }}-config
      - {{ $name }}-sync
      - {{ $name }}-failover
  # This names all possible members, because one that is being removed still needs the right.
  - apiGroups: [""]
    resources: [pods]
    verbs: [patch]
    resourceNames:
      {{- range until 9 }}
      - {{ $name }}-{{ . }}
      {{- end }}
  {{- with include "regent.unfilled" . | fromYamlArray }}
  # The first pod adds the passwords that this rendering lacks.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, patch]
    resourceNames: {{ toJson . }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ quote $name }}
  {{- include "regent.metadata" (dict "root" .) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ quote $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ quote $name }}, namespace: {{ quote .Release.Namespace }}}
