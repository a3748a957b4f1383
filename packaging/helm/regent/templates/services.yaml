apiVersion: v1
kind: Service
metadata:
  name: {{ quote .Release.Name }}
  {{- include "regent.metadata" . | nindent 2 }}
  {{- if .Values.useEndpoints }}
  annotations:
    # Kubernetes deletes a Service's Endpoints with it, and these hold the leader lock.
    helm.sh/resource-policy: keep
  {{- end }}
spec:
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
  {{- include "regent.metadata" . | nindent 2 }}
spec:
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
  {{- include "regent.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
    - {name: postgresql, port: 5432}
    - {name: restapi, port: 8008}
  selector: {{- include "regent.podLabels" . | nindent 4 }}
