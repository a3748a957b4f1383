{{- /* The certificates and the application's Secret are in one file, because they must have the same new authority. */}}
{{- include "regent.defaults" . }}
{{- $name := .Release.Name }}
{{- $namespace := .Release.Namespace }}
{{- $keep := dict "root" . "annotations" (dict "helm.sh/resource-policy" "keep") }}
{{- $tls := include "regent.tlsSecret" . }}
{{- $authority := "" }}

{{- if and $tls (not .Values.tls.existingSecret) }}
  {{- with (lookup "v1" "Secret" $namespace (print $name "-authority")).data }}
    {{- $authority = buildCustomCert (get . "ca.crt") (get . "ca.key") }}
  {{- else }}
    {{- if lookup "v1" "Secret" $namespace $tls }}
      {{- fail (printf "the Secret %s-authority is gone, and clients would not trust a new authority; restore it, or delete the Secret %s too" $name $tls) }}
    {{- end }}
    {{- $authority = genCA (print $name " authority") 10950 }}
  {{- end }}

  {{- $names := concat (list (include "regent.serverName" .) "localhost") .Values.tls.extraNames }}
  {{- range $service := list $name (print $name "-replicas") (printf "*.%s-members" $name) }}
    {{- range list "" ".NS" ".NS.svc" ".NS.svc.cluster.local" }}
      {{- $names = print $service (replace "NS" $namespace .) | append $names | uniq }}
    {{- end }}
  {{- end }}
  {{- $addresses := list }}
  {{- range $names }}
    {{- if regexMatch "^[0-9.]+$|:" . }}{{ $addresses = append $addresses . }}{{ end }}
  {{- end }}

  {{- /* The certificate stays until the last third of its life, unless it would be issued differently. */}}
  {{- $old := lookup "v1" "Secret" $namespace $tls }}
  {{- $data := $old.data }}
  {{- $request := list $names .Values.tls.days $authority.Cert | toJson | sha256sum }}
  {{- $renew := dig "metadata" "annotations" "regent/renew-after" "" $old }}
  {{- $layout := "2006-01-02T15:04:05Z" }}
  {{- if or (ne $request (dig "metadata" "annotations" "regent/request" "" $old)) (lt $renew (dateInZone $layout now "UTC")) }}
    {{- $new := genSignedCert $name $addresses $names (int .Values.tls.days) $authority }}
    {{- $data = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) "ca.crt" (b64enc $authority.Cert) }}
    {{- $renew = dateInZone $layout (dateModify (printf "%dh" (mul .Values.tls.days 16)) now) "UTC" }}
  {{- end }}
---
# No pod mounts this. It outlives the release, because the clients trust it.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-authority
  {{- include "regent.metadata" $keep | nindent 2 }}
data: {ca.crt: {{ b64enc $authority.Cert }}, ca.key: {{ b64enc $authority.Key }}}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $tls }}
  {{- include "regent.metadata" (dict "root" . "annotations" (dict "regent/request" $request "regent/renew-after" $renew)) | nindent 2 }}
data: {{ toJson $data }}
{{- else }}
  {{- /* Helm would delete the generated certificate at once. A pod that is not replaced yet needs it if the rollout gets stuck. */}}
  {{- $old := lookup "v1" "Secret" $namespace (print $name "-server-tls") }}
  {{- $annotations := pick (dig "metadata" "annotations" dict $old) "regent/request" "regent/renew-after" }}
  {{- $mounted := false }}
  {{- range until 9 }}
    {{- range lookup "v1" "Pod" $namespace (printf "%s-%d" $name .) | dig "spec" "volumes" list }}
      {{- $mounted = or $mounted (eq (dig "secret" "secretName" "" .) (print $name "-server-tls")) }}
    {{- end }}
  {{- end }}
  {{- if and $mounted $annotations (eq $name (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $old)) }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}-server-tls
  {{- include "regent.metadata" (dict "root" . "annotations" $annotations) | nindent 2 }}
data: {{ toJson $old.data }}
    {{- /* Helm keeps this anyway, but Helm 3 can't roll back to an object that exists and that the last revision lacks. */}}
    {{- with (lookup "v1" "Secret" $namespace (print $name "-authority")).data }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-authority
  {{- include "regent.metadata" $keep | nindent 2 }}
data: {{ toJson . }}
    {{- end }}
  {{- end }}
{{- end }}

{{- with .Values.application.database }}
  {{- $user := include "regent.applicationUser" $ }}
  {{- $data := dict "host" (include "regent.serverName" $) "port" "5432" "dbname" . "username" $user }}
  {{- with $authority }}{{ $_ := set $data "ca.crt" .Cert }}{{ end }}
  {{- $old := lookup "v1" "Secret" $namespace (print $name "-app") }}
  {{- $previous := lookup "v1" "Secret" $namespace (print $name "-app-previous") }}
  {{- $inOld := dig "data" "password" "" $old }}
  {{- $inPrevious := dig "data" "password" "" $previous }}
  {{- if $.Values.application.existingSecret }}
    {{- $_ := include "regent.uris" (dict "root" $ "login" $user) | fromYaml | merge $data }}
  {{- else if include "regent.canRead" $ }}
    {{- /* As in create-application, line breaks at the end don't count. */}}
    {{- $password := regexReplaceAll "[\r\n]+$" ($inOld | default $inPrevious | b64dec) "" | default (randAlphaNum 32) }}
    {{- $login := print $user ":" (urlquery $password | replace "+" "%20") }}
    {{- $_ := include "regent.uris" (dict "root" $ "login" $login) | fromYaml | merge $data (dict "password" $password) }}
  {{- end }}
  {{- range $key, $value := $data }}{{ $_ := b64enc $value | set $data $key }}{{ end }}
  {{- $annotations := include "regent.passwordAnnotations" $ | fromYaml }}
  {{- $metadata := include "regent.metadata" (dict "root" $ "annotations" $annotations) | fromYaml }}

  {{- /* The hook replaces the Secret. So it runs only for a change, and keeps what others have added. */}}
  {{- $current := not (empty $old) }}
  {{- $last := $old | default $previous }}
  {{- range $kind, $wanted := dict "labels" $metadata.labels "annotations" (omit $metadata.annotations "helm.sh/hook") "data" $data }}
    {{- $has := eq $kind "data" | ternary $last $last.metadata | default dict | dig $kind dict }}
    {{- range $key, $value := $wanted }}{{ $current = and $current (eq $value (get $has $key)) }}{{ end }}
    {{- $added := omit $has "password" "ca.crt" "helm.sh/hook-weight" "kubectl.kubernetes.io/last-applied-configuration" }}
    {{- $_ := merge (eq $kind "data" | ternary $data (get $metadata $kind)) $added }}
  {{- end }}
  {{- if or (not $current) (and $.Values.application.existingSecret $inOld) }}
    {{- /*
    Helm deletes a hook's object before it creates it, and no rollback undoes that. So a Secret that exists is replaced only after the
    rest of the upgrade has succeeded, and after Kubernetes has accepted a copy of it with the new metadata. If the Secret is then
    lost all the same, the next upgrade finds the password in the copy. So a copy that alone has the password stays as it is.
    */}}
    {{- if $old }}
      {{- $_ := set $metadata.annotations "helm.sh/hook" "pre-install,post-upgrade" }}
      {{- if or $inOld (not $inPrevious) }}
---
apiVersion: v1
kind: Secret
metadata: {{ merge (dict "name" (print $name "-app-previous") "annotations" (dict "helm.sh/hook-weight" "-1")) (deepCopy $metadata) | toJson }}
data: {{ toJson $old.data }}
      {{- end }}
    {{- end }}
---
apiVersion: v1
kind: Secret
metadata: {{ set $metadata "name" (print $name "-app") | toJson }}
data: {{ toJson $data }}
  {{- end }}
{{- end }}
