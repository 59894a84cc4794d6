{{- /*
The templates that both charts use. Each chart has an identical copy of this file, so that it can be installed alone.
Defaults are here and not in values.yaml, because `helm upgrade --reuse-values` ignores the new chart's values.yaml.
*/}}

{{- /* Merges a list of maps into labels or annotations; the last one wins. YAML and `--set` parse true and 1 as other types. */}}
{{- define "xylem.common.strings" -}}
{{- $result := dict }}
{{- range $map := . }}
{{- range $key, $value := $map | default dict }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $result $key (ternary $value (toJson $value) (kindIs "string" $value)) }}
{{- end }}
{{- end }}
{{- end }}
{{- toYaml $result }}
{{- end }}

{{- /* Called with (list defaults overrides), it replaces whole fields of the defaults. Null removes a field. */}}
{{- define "xylem.common.override" -}}
{{- $result := deepCopy (first .) }}
{{- range $key, $value := last . | default dict }}
{{- $_ := set $result $key $value }}
{{- if kindIs "invalid" $value }}
{{- $_ := unset $result $key }}
{{- end }}
{{- end }}
{{- toYaml $result }}
{{- end }}

{{- /* Writes the fields of a map that are not empty. */}}
{{- define "xylem.common.fields" -}}
{{- range $key, $value := . }}
{{- if $value }}
{{ toYaml (dict $key $value) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Returns a non-empty string unless the value is false, for switches that are on by default. */}}
{{- define "xylem.common.isOn" -}}
{{- if ne (toString .) "false" }}true{{ end }}
{{- end }}

{{- /* Writes each of extraObjects as a document. A string is rendered as a template. */}}
{{- define "xylem.common.extraObjects" -}}
{{- range .Values.extraObjects | default list }}
---
{{ if kindIs "string" . }}{{ tpl . $ }}{{ else }}{{ toYaml . }}{{ end }}
{{- end }}
{{- end }}

{{- /* Called with the image's values. --reuse-values keeps the default of 0.8, which anyone may own on Docker Hub. */}}
{{- define "xylem.common.pullPolicy" -}}
{{- $isLocal := and (has .repository (list "localhost/xylem" "xylem/xylem")) (not .digest) }}
{{- .pullPolicy | default (ternary "Never" "IfNotPresent" $isLocal) }}
{{- end }}

{{- define "xylem.common.imageNote" -}}
{{- if and (not .Values.image.pullPolicy) (eq (include "xylem.common.pullPolicy" .Values.image) "Never") }}

The default image, {{ .Values.image.repository }}, names a local build and is not pulled. If a pod reports ErrImageNeverPull, load
the image onto its node, or upgrade with --set image.repository=<your image>.
{{- end }}
{{- end }}

{{- define "xylem.common.openshiftNote" -}}
{{- if and (.Capabilities.APIVersions.Has "security.openshift.io/v1") (not .Values.openshift) (not .Values.podSecurityContext) }}

WARNING: OpenShift refuses the user ID 10001 by default. If no pod is created, upgrade with --set openshift=true.
{{- end }}
{{- end }}

{{- /* Called with the values and a dictionary from keys that other charts have to their equivalents in this one. */}}
{{- define "xylem.common.ignoredNote" -}}
{{- $shared := dict "imagePullSecrets" "image.pullSecrets" "securityContext" "containerSecurityContext" "volumes" "extraVolumes" "volumeMounts" "extraVolumeMounts" "nameOverride" "fullnameOverride" }}
{{- range $key, $equivalent := merge .equivalents $shared }}
{{- if get $.values $key }}

WARNING: This chart ignores the top-level value {{ $key }}. Set {{ $equivalent }} instead.
{{- end }}
{{- end }}
{{- end }}

{{- /* Called with a podDisruptionBudget value. Kubernetes accepts only one of the two fields. */}}
{{- define "xylem.common.disruptions" -}}
{{- if not (kindIs "invalid" .minAvailable) -}}
minAvailable: {{ toJson .minAvailable }}
{{- else -}}
maxUnavailable: {{ ternary 1 .maxUnavailable (kindIs "invalid" .maxUnavailable) | toJson }}
{{- end }}
{{- end }}

{{- /* The remaining templates are called with the values that apply to one kind of pod. */}}

{{- define "xylem.common.pod" -}}
{{- $context := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- /* The default policy would make the private keys group-readable at every start. */}}
{{- $_ := set $context "fsGroupChangePolicy" "OnRootMismatch" }}
{{- if not .openshift }}
{{- $_ := merge $context (dict "runAsUser" 10001 "runAsGroup" 10001 "fsGroup" 10001) }}
{{- end -}}
enableServiceLinks: false
securityContext: {{- include "xylem.common.override" (list $context .podSecurityContext) | nindent 2 }}
{{- include "xylem.common.fields" (dict "imagePullSecrets" .image.pullSecrets "initContainers" .extraInitContainers) }}
{{- with .nodeSelector }}
nodeSelector: {{- include "xylem.common.strings" (list .) | nindent 2 }}
{{- end }}
{{- include "xylem.common.fields" (pick . "tolerations" "affinity" "topologySpreadConstraints") }}
{{- include "xylem.common.fields" (pick . "priorityClassName" "runtimeClassName" "dnsPolicy" "dnsConfig" "hostAliases") }}
{{- end }}

{{- /* Called with (list values appVersion). */}}
{{- define "xylem.common.container" -}}
{{- $image := (first .).image }}
{{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
image: "{{ $image.repository }}:{{ $image.tag | default (last .) }}{{ with $image.digest }}@{{ . }}{{ end }}"
imagePullPolicy: {{ include "xylem.common.pullPolicy" $image }}
securityContext: {{- include "xylem.common.override" (list $context (first .).containerSecurityContext) | nindent 2 }}
{{- end }}

{{- /* Called with (list defaults overrides). Kubernetes accepts only one handler in a probe. */}}
{{- define "xylem.common.probe" -}}
{{- $overrides := last . | default dict }}
{{- $defaults := first . }}
{{- if or $overrides.exec $overrides.tcpSocket $overrides.grpc }}
{{- $defaults = omit $defaults "httpGet" }}
{{- end }}
{{- include "xylem.common.override" (list $defaults $overrides) }}
{{- end }}

{{- /* Called with (list values defaultReadinessProbe). */}}
{{- define "xylem.common.probes" -}}
{{- $health := dict "path" "/healthz" "port" "ops" }}
{{- $startup := dict "httpGet" $health "periodSeconds" 2 "failureThreshold" 60 }}
{{- $liveness := dict "httpGet" $health "timeoutSeconds" 5 "failureThreshold" 6 -}}
startupProbe: {{- include "xylem.common.probe" (list $startup (first .).startupProbe) | nindent 2 }}
livenessProbe: {{- include "xylem.common.probe" (list $liveness (first .).livenessProbe) | nindent 2 }}
readinessProbe: {{- include "xylem.common.probe" (list (last .) (first .).readinessProbe) | nindent 2 }}
{{- end }}

{{- define "xylem.common.env" -}}
{{- if or (.caBundle).configMapName (.caBundle).secretName }}
- { name: NODE_EXTRA_CA_CERTS, value: /etc/xylem-ca/ca.crt }
{{- end }}
{{- with .env }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "xylem.common.volumeMounts" -}}
- { name: tmp, mountPath: /tmp }
{{- if or (.caBundle).configMapName (.caBundle).secretName }}
- { name: xylem-ca, mountPath: /etc/xylem-ca, readOnly: true }
{{- end }}
{{- with .extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "xylem.common.volumes" -}}
- { name: tmp, emptyDir: { sizeLimit: 64Mi } }
{{- with .caBundle }}
{{- /* Only this key is mounted, because a CA's Secret may also hold its private key. */}}
{{- $items := list (dict "key" (.key | default "ca.crt") "path" "ca.crt") | toJson }}
{{- if and .configMapName .secretName }}
{{- fail "caBundle has both configMapName and secretName; put all certificates into one of them" }}
{{- else if .configMapName }}
- { name: xylem-ca, configMap: { name: {{ quote .configMapName }}, items: {{ $items }} } }
{{- else if .secretName }}
- { name: xylem-ca, secret: { secretName: {{ quote .secretName }}, items: {{ $items }} } }
{{- end }}
{{- end }}
{{- with .extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}
