{{- include "regent.defaults" . }}
{{- $metadata := dict "root" . "labels" .Values.monitoring.labels }}
{{- /* The Prometheus Operator gives a PodMonitor's targets this job. */}}
{{- $job := printf "%s/%s" .Release.Namespace .Release.Name }}
{{- if .Values.monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ quote .Release.Name }}
  {{- include "regent.metadata" $metadata | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "regent.podLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: restapi
      interval: 15s
      # A replaced pod has another address, and would begin new series.
      relabelings:
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
      {{- if .Values.tls.required }}
      scheme: https
      tlsConfig:
        serverName: {{ include "regent.serverName" . | quote }}
        ca: {secret: {name: {{ include "regent.tlsSecret" . | quote }}, key: ca.crt}}
      {{- end }}
{{- end }}

{{- if .Values.monitoring.alerts }}
  {{- if not .Values.monitoring.podMonitor }}
    {{- fail "monitoring.alerts needs monitoring.podMonitor: the alerts read only the metrics of that job" }}
  {{- end }}
  {{- $spec := .Files.Get "files/generated/alerts.yaml" | replace "JOB" $job | fromYaml }}
  {{- range $spec.groups }}
    {{- range .rules }}
      {{- $_ := merge (dict "job" $job "namespace" $.Release.Namespace) (.labels | default dict) | set . "labels" }}
    {{- end }}
  {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ quote .Release.Name }}
  {{- include "regent.metadata" $metadata | nindent 2 }}
spec: {{- toYaml $spec | nindent 2 }}
{{- end }}
