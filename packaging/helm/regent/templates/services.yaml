{{- include "regent.defaults" . }}
{{- /* The default is left out, so that an upgrade keeps a type that was set by hand. */}}
{{- $type := trimPrefix "ClusterIP" .Values.service.type }}
apiVersion: v1
kind: Service
metadata:
  name: {{ quote .Release.Name }}
  {{- /* Kubernetes deletes a Service's Endpoints with it, and these may hold the leader lock. */}}
  {{- $keep := ternary (dict "helm.sh/resource-policy" "keep") dict .Values.useEndpoints }}
  {{- include "regent.metadata" (dict "root" . "annotations" (merge $keep .Values.service.annotations)) | nindent 2 }}
spec:
  {{- with $type }}
  type: {{ . }}
  {{- end }}
  ports:
    - {name: postgresql, port: 5432}
  {{- if not .Values.useEndpoints }}
  # The label alone decides. So a new primary waits for no probe, and a terminating one serves until it hands over.
  publishNotReadyAddresses: true
  selector:
    {{- include "regent.podLabels" . | nindent 4 }}
    role: primary
  {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-replicas
  {{- include "regent.metadata" (dict "root" . "annotations" .Values.service.annotations) | nindent 2 }}
spec:
  {{- with $type }}
  type: {{ . }}
  {{- end }}
  ports:
    - {name: postgresql, port: 5432}
  selector:
    {{- include "regent.podLabels" . | nindent 4 }}
    role: replica
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-members
  {{- include "regent.metadata" (dict "root" .) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
    - {name: postgresql, port: 5432}
    - {name: restapi, port: 8008}
  selector: {{- include "regent.podLabels" . | nindent 4 }}
