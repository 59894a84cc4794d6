{{- $name := include "xylem.name" . }}
{{- if not (regexMatch ":[0-9]+$" .Values.address) }}
{{- $problem := ternary "address is required" (printf "address %q does not end with a port" .Values.address) (empty .Values.address) }}
{{- fail (printf "%s: set it to the public host and port of the root proxies, for example root.example.com:443" $problem) }}
{{- end }}
{{- if and (gt (int .Values.registry.replicas) 1) (not .Values.etcd.endpoints) }}
{{- fail "registry.replicas: more than one registry requires etcd; set etcd.endpoints" }}
{{- end }}
{{- if and .Values.etcd.endpoints (not .Values.etcd.secretName) }}
{{- fail "etcd.secretName is required: without client certificates, anyone who can reach etcd controls the deployment" }}
{{- end }}
{{- $store := dict "kind" "embedded" "dataDir" "/var/lib/xylem/registry" }}
{{- if .Values.etcd.endpoints }}
{{- $tls := dict "ca" "/etc/xylem/etcd/ca.crt" "cert" "/etc/xylem/etcd/tls.crt" "key" "/etc/xylem/etcd/tls.key" }}
{{- $store = dict "kind" "etcd" "endpoints" .Values.etcd.endpoints "tls" $tls }}
{{- end }}
{{- $ops := dict "listen" "[::]:9100" }}
{{- $registry := dict "root" .Values.address "dataDir" "/var/lib/xylem/registry" "store" $store "ops" $ops }}
{{- if .Values.policy }}
{{- $_ := set $registry "policy" (dict "file" "/etc/xylem/config/policy.yaml") }}
{{- end }}
{{- $identity := dict "dir" "/var/lib/xylem/identity" "enrol" (list (printf "%s-registry:7101" $name)) }}
{{- $proxy := dict "registries" (list (printf "%s-registry:7100" $name)) "identity" $identity "ops" $ops }}
{{- if (.Values.ingress).enabled }}
{{- $_ := set $proxy "http" (dict "listen" "[::]:7208" "balancers" (.Values.ingress.balancers | default list)) }}
{{- end }}
{{- if (.Values.webCertificate).secretName }}
{{- $_ := set $proxy "web" (dict "cert" "/etc/xylem/web/tls.crt" "key" "/etc/xylem/web/tls.key") }}
{{- end }}
{{- if (.Values.objectStorage).bucket }}
{{- $storage := dict }}
{{- range $key, $value := omit .Values.objectStorage "secretName" }}
{{- if $value }}
{{- $_ := set $storage $key (ternary $value (toString $value) (eq $key "instanceRole")) }}
{{- end }}
{{- end }}
{{- $_ := set $registry "storage" (deepCopy $storage) }}
{{- $_ := set $proxy "storage" $storage }}
{{- end }}
{{- if or .Values.auditFiles (.Values.objectStorage).bucket }}
{{- $_ := set $registry "audit" (dict "file" "/var/lib/xylem/registry.audit") }}
{{- $_ := set $proxy "audit" (dict "file" "/var/lib/xylem/root-proxy.audit") }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "xylem.labels" . | nindent 4 }}
data:
  registry.yaml: | {{- mergeOverwrite $registry .Values.registry.config | toYaml | nindent 4 }}
  root-proxy.yaml: | {{- mergeOverwrite $proxy .Values.rootProxy.config | toYaml | nindent 4 }}
  {{- with .Values.policy }}
  policy.yaml: | {{- toYaml . | nindent 4 }}
  {{- end }}
