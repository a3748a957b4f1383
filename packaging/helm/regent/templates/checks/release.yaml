{{- /* The files in this directory create nothing. They refuse what values.schema.json can't express. */}}
{{- include "regent.defaults" . }}
{{- $name := .Release.Name }}
{{- $namespace := .Release.Namespace }}

{{- if not .Values.image }}
  {{- fail (print "image is required: build one from packaging/Containerfile with --build-arg POSTGRES_UID=999, push it to your registry, and pass --set image=NAME:" .Chart.AppVersion) }}
{{- end }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" $name) }}
  {{- fail "the release's name must begin with a letter, and have at most 52 lower-case letters, digits and dashes" }}
{{- end }}
{{- if regexMatch "-(config|sync|failover)$" $name }}
  {{- fail "the release's name must not end in -config, -sync or -failover: Endpoints with such names hold another cluster's state" }}
{{- end }}

{{- range $key := list "scope" "name" "kubernetes" "raft" "etcd" "etcd3" "consul"
  "restapi.listen" "restapi.connect_address" "restapi.authentication" "restapi.auth" "restapi.certfile"
  "postgresql.listen" "postgresql.connect_address" "postgresql.data_dir" "postgresql.use_unix_socket" "postgresql.authentication" }}
  {{- $path := splitList "." $key }}
  {{- $section := ternary (get $.Values.config (first $path) | default dict) $.Values.config (contains "." $key) }}
  {{- if hasKey $section (last $path) }}
    {{- fail (printf "config.%s can't be set: the chart sets the names, addresses, data directory, logins, certificate and the DCS" $key) }}
  {{- end }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" $namespace $name }}
  {{- if gt (sub .spec.replicas $.Values.members) 1 }}
    {{- fail (printf "lower members by one at a time, first to %d: the primary and its synchronous standby must not leave together" (sub .spec.replicas 1)) }}
  {{- end }}
  {{- $wanted := include "regent.fixed" $ | fromJson }}
  {{- range $key, $old := dig "metadata" "annotations" "regent/fixed-values" "{}" . | fromJson }}
    {{- if ne $old (get $wanted $key) }}
      {{- $why := printf "Kubernetes can't change a StatefulSet's claims; see docs/helm-changes.md, or run `kubectl delete -n %s statefulset %s --cascade=orphan` first, so that new members get the new value" $namespace $name }}
      {{- if eq $key "useEndpoints" }}{{ $why = "old and new pods would each elect a primary" }}{{ end }}
      {{- fail (printf "%s must stay %s in this release: %s" $key (toJson $old) $why) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* The roles have the passwords of the primary's Secret, so a new pod with others could not join. */}}
{{- $next := lookup "v1" "Secret" $namespace (include "regent.secret" .) | dig "data" dict }}
{{- range until 9 }}
  {{- $pod := lookup "v1" "Pod" $namespace (printf "%s-%d" $name .) }}
  {{- if and $next (gt (int $.Values.members) 1) (eq (dig "metadata" "labels" "role" "" $pod) "primary") }}
    {{- range $pod.spec.volumes }}
      {{- if eq .name "regent-passwords" }}
        {{- $secret := .secret.secretName }}
        {{- range $key, $old := pick (lookup "v1" "Secret" $namespace $secret | dig "data" dict) "superuser-password" "replication-password" }}
          {{- if ne (b64dec $old | trim) (get $next $key | b64dec | trim) }}
            {{- fail (printf "existingSecret: the Secret %s has another %s than %s, so new pods could not join; first give both Secrets the same passwords" (include "regent.secret" $) $key $secret) }}
          {{- end }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* The cluster's state outlives `helm uninstall`. */}}
{{- range $kind, $endpoints := dict "ConfigMap" false "Endpoints" true }}
  {{- if lookup "v1" $kind $namespace (print $name "-config") | dig "metadata" "annotations" "initialize" "" }}
    {{- if not (include "regent.hasVolumes" $) }}
      {{- fail (printf "the cluster %s has no volumes left, and new members would wait for its data forever; to start an empty cluster, uninstall the release and run: kubectl delete -n %s %s -l cluster-name=%s" $name $namespace (lower $kind) $name) }}
    {{- else if ne $endpoints $.Values.useEndpoints }}
      {{- fail (printf "useEndpoints must stay %t: the cluster's state is in %s %s-config" $endpoints $kind $name) }}
    {{- end }}
  {{- end }}
{{- end }}
