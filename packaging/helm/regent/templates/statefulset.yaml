apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote .Release.Name }}
  {{- include "regent.metadata" . | nindent 2 }}
  annotations:
    regent/fixed-values: {{ include "regent.fixed" . | quote }}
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
      labels: {{- include "regent.podLabels" . | nindent 8 }}
      annotations:
        # A changed file replaces the pods. The section bootstrap has no effect on a running cluster.
        regent/config-checksum: {{ print (omit .Values.config "bootstrap" | toJson) (include "regent.config" .) | sha256sum | quote }}
    spec:
      serviceAccountName: {{ quote .Release.Name }}
      # A Service named patroni-etcd3 would set PATRONI_ETCD3_PORT, for example.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      securityContext: {{ toJson .Values.podSecurityContext }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{ toJson . }}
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
      containers:
        - name: regent
          image: {{ quote .Values.image }}
          command: [/usr/bin/regent, agent, /etc/regent/patroni.yml]
          workingDir: /var/lib/regent
          env:
            - name: PATRONI_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # This is not in the file, so a copy of the release in another namespace is a cluster of its own.
            - name: PATRONI_KUBERNETES_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # An IPv6 address needs the brackets, and Regent drops them from an IPv4 address.
            - {name: PATRONI_POSTGRESQL_CONNECT_ADDRESS, value: "[$(POD_IP)]:5432"}
            - {name: PATRONI_RESTAPI_CONNECT_ADDRESS, value: "[$(POD_IP)]:8008"}
            {{- range $login, $user := dict "superuser" "postgres" "replication" "replicator" "restapi" "operator" }}
            - {name: PATRONI_{{ upper $login }}_USERNAME, value: {{ $user }}}
            - name: PATRONI_{{ upper $login }}_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "regent.secret" $ | quote }}, key: {{ $login }}-password}}
            {{- end }}
          ports:
            - {name: postgresql, containerPort: 5432}
            - {name: restapi, containerPort: 8008}
          readinessProbe:
            httpGet: {path: /readiness, port: 8008}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 4
          # This depends on neither PostgreSQL nor the API server. It restarts the container when the agent has not worked for
          # five minutes. No failover waits for that.
          livenessProbe:
            httpGet: {path: /liveness, port: 8008}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 30
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/regent}
            - {name: files, mountPath: /etc/regent, readOnly: true}
            - {name: sockets, mountPath: /var/run/postgresql}
            - {name: tmp, mountPath: /tmp}
            - {name: shm, mountPath: /dev/shm}
      volumes:
        - name: files
          configMap:
            name: {{ .Release.Name }}-files
            {{- if (.Values.podSecurityContext).fsGroup }}
            defaultMode: 0640
            {{- end }}
        - {name: sockets, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
        # The default of 64 MB is too small for parallel queries.
        - {name: shm, emptyDir: {medium: Memory}}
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
