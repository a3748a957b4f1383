{{- include "regent.defaults" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote .Release.Name }}
  {{- include "regent.metadata" (dict "root" . "annotations" (dict "regent/fixed-values" (include "regent.fixed" .))) | nindent 2 }}
spec:
  replicas: {{ .Values.members }}
  serviceName: {{ .Release.Name }}-members
  # After a full stop, the first pod may be a replica that is not ready until a later pod leads.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "regent.podLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (include "regent.podLabels" . | fromYaml) (.Values.podLabels | default dict) | toJson }}
      annotations: {{ merge (dict "kubectl.kubernetes.io/default-container" "regent") (.Values.podAnnotations | default dict) | toJson }}
    spec:
      serviceAccountName: {{ quote .Release.Name }}
      # A Service named patroni-etcd3 would set PATRONI_ETCD3_PORT, for example.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      securityContext: {{ toJson .Values.podSecurityContext }}
      {{- range $key := list "imagePullSecrets" "tolerations" "nodeSelector" "priorityClassName" "topologySpreadConstraints" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      {{- if and (not .Values.topologySpreadConstraints) (ne .Values.zones.spread "none") }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: {{ eq .Values.zones.spread "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector:
            matchLabels: {{- include "regent.podLabels" . | nindent 14 }}
      {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "regent.podLabels" . | nindent 20 }}
        {{- end }}
      {{- with include "regent.initContainers" . | fromJsonArray }}
      initContainers: {{ toJson . }}
      {{- end }}
      containers:
        - name: regent
          command: [/bin/bash, /etc/regent/start, /usr/bin/regent, agent, /etc/regent/patroni.yml]
          {{- include "regent.container" . | nindent 10 }}
          ports:
            - {name: postgresql, containerPort: 5432}
            - {name: restapi, containerPort: 8008}
          readinessProbe:
            httpGet: {path: /readiness, port: 8008, scheme: {{ ternary "HTTPS" "HTTP" .Values.tls.required }}}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 4
          # This depends on neither PostgreSQL nor the API server. It restarts the container when the agent has not worked for
          # five minutes. No failover waits for that.
          livenessProbe:
            httpGet: {path: /liveness, port: 8008, scheme: {{ ternary "HTTPS" "HTTP" .Values.tls.required }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 30
          resources: {{ toJson .Values.resources }}
        {{- if .Values.backup.s3.bucket }}
        # With its own container, a backup that runs out of memory doesn't take PostgreSQL with it.
        - name: backup
          command: [/bin/bash, /etc/regent/start, /usr/bin/regent, backup, --schedule, {{ quote .Values.backup.schedule }}]
          {{- include "regent.container" . | nindent 10 }}
          resources: {{ toJson .Values.backup.resources }}
        {{- end }}
        {{- range .Values.sidecars }}
        - {{ toJson . }}
        {{- end }}
      volumes:
        {{- range $name, $volume := include "regent.volumes" . | fromYaml }}
        {{- with $volume.source }}
        - {{ set . "name" $name | toJson }}
        {{- end }}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
