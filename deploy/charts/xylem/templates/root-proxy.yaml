{{- $name := include "xylem.name" . }}
{{- $pod := include "xylem.podValues" (list . .Values.rootProxy) | fromJson }}
{{- /* Root proxies do not default to the registry's account, which can read their join tokens. */}}
{{- $account := ($pod.serviceAccount).name }}
{{- if or ($pod.serviceAccount).annotations (and (.Values.objectStorage).bucket (not .Values.objectStorage.secretName)) }}
{{- $account = $account | default (printf "%s-root" $name) }}
{{- end }}
{{- /* Kubernetes has the sleep action since 1.30, and the image has no sleep command. */}}
{{- $delay := ternary 5 $pod.stopDelaySeconds (kindIs "invalid" .Values.rootProxy.stopDelaySeconds) | int }}
{{- $delay = ternary $delay 0 (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-root
  labels: {{- include "xylem.labels" . | nindent 4 }}
  {{- with $pod.statefulSetAnnotations }}
  annotations: {{- include "xylem.common.strings" (list .) | nindent 4 }}
  {{- end }}
spec:
  replicas: {{ .Values.rootProxy.replicas }}
  serviceName: {{ $name }}-roots
  podManagementPolicy: Parallel
  # Lets agents connect to a new root proxy before the next one is replaced. Some versions of Kubernetes ignore it
  # for Parallel pods, which leaves agents the stop delay and the drain.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "xylem.pods" (list . "root-proxy") | nindent 6 }}
  template:
    metadata:
      {{- include "xylem.podMetadata" (list . "root-proxy" $pod) | nindent 6 }}
    spec:
      {{- include "xylem.common.pod" $pod | nindent 6 }}
      {{- with $account }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      {{- /* Kubernetes counts the delay towards the grace period, which would shorten the drain. */}}
      terminationGracePeriodSeconds: {{ $pod.terminationGracePeriodSeconds | default (max 40 (sub 45 $delay)) | add $delay }}
      {{- if not $pod.topologySpreadConstraints }}
      # Spreads the pods, so that a node failure affects only one root proxy.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "xylem.pods" (list . "root-proxy") | nindent 14 }}
      {{- end }}
      containers:
        - name: root-proxy
          {{- include "xylem.common.container" (list $pod .Chart.AppVersion) | nindent 10 }}
          args: [root-proxy, --config, /etc/xylem/config/root-proxy.yaml]
          env:
            - { name: XYLEM_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: XYLEM_PEER_ADVERTISE, value: '$(XYLEM_ID).{{ $name }}-roots.{{ .Release.Namespace }}.svc:7201' }
            - { name: XYLEM_IDENTITY_TOKEN_FILE, value: /run/xylem/join/$(XYLEM_ID) }
            {{- include "xylem.common.env" $pod | nindent 12 }}
          {{- include "xylem.common.fields" (pick $pod "envFrom") | nindent 10 }}
          ports:
            - { name: public, containerPort: 7200 }
            - { name: peer, containerPort: 7201 }
            - { name: ops, containerPort: 9100 }
            {{- if (.Values.ingress).enabled }}
            - { name: http, containerPort: 7208 }
            {{- end }}
          {{- include "xylem.probes" $pod | nindent 10 }}
          {{- if $delay }}
          # Keeps the port open until the load balancer has stopped sending new connections.
          lifecycle: { preStop: { sleep: { seconds: {{ $delay }} } } }
          {{- end }}
          resources: {{- toYaml .Values.rootProxy.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/xylem }
            - { name: config, mountPath: /etc/xylem/config, readOnly: true }
            - { name: join, mountPath: /run/xylem/join, readOnly: true }
            {{- include "xylem.common.volumeMounts" $pod | nindent 12 }}
            {{- if (.Values.webCertificate).secretName }}
            - { name: web-certificate, mountPath: /etc/xylem/web, readOnly: true }
            {{- end }}
            {{- if .Values.rootProxy.downloadsVolume }}
            - { name: downloads, mountPath: /usr/share/xylem/downloads, readOnly: true }
            {{- end }}
        {{- with $pod.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - { name: config, configMap: { name: {{ $name }} } }
        - { name: join, secret: { secretName: {{ $name }}-join, defaultMode: 0440 } }
        {{- include "xylem.common.volumes" $pod | nindent 8 }}
        {{- with (.Values.webCertificate).secretName }}
        - { name: web-certificate, secret: { secretName: {{ quote . }}, defaultMode: 0440 } }
        {{- end }}
        {{- with .Values.rootProxy.downloadsVolume }}
        - name: downloads
          {{- toYaml . | nindent 10 }}
        {{- end }}
  volumeClaimTemplates:
    {{- include "xylem.volume" (dict "size" .Values.rootProxy.storage "class" .Values.storageClassName) | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "xylem.common.strings" (list .Values.service.labels (include "xylem.labels" . | fromYaml)) | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- include "xylem.common.strings" (list .) | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- if ne .Values.service.type "ClusterIP" }}
  externalTrafficPolicy: {{ .Values.service.externalTrafficPolicy }}
  {{- end }}
  {{- if eq .Values.service.type "LoadBalancer" }}
  {{- include "xylem.common.fields" (pick .Values.service "loadBalancerClass" "loadBalancerIP" "loadBalancerSourceRanges") | nindent 2 }}
  {{- end }}
  {{- include "xylem.common.fields" (pick .Values.service "ipFamilyPolicy" "ipFamilies") | nindent 2 }}
  selector: {{- include "xylem.pods" (list . "root-proxy") | nindent 4 }}
  ports:
    - name: public
      port: {{ splitList ":" .Values.address | last }}
      targetPort: public
      {{- if and .Values.service.nodePort (ne .Values.service.type "ClusterIP") }}
      nodePort: {{ .Values.service.nodePort }}
      {{- end }}
    {{- with .Values.service.extraPorts }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
---
# Gives each root proxy a stable DNS name, which resolves before the pod is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-roots
  labels: {{- include "xylem.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "xylem.pods" (list . "root-proxy") | nindent 4 }}
  ports:
    - { name: peer, port: 7201, targetPort: peer }
{{- if include "xylem.common.isOn" ($pod.podDisruptionBudget).enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-root
  labels: {{- include "xylem.labels" . | nindent 4 }}
spec:
  {{- include "xylem.common.disruptions" ($pod.podDisruptionBudget | default dict) | nindent 2 }}
  selector:
    matchLabels: {{- include "xylem.pods" (list . "root-proxy") | nindent 6 }}
{{- end }}
{{- if and $account (include "xylem.common.isOn" ($pod.serviceAccount).create) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account | quote }}
  labels: {{- include "xylem.labels" . | nindent 4 }}
  {{- with ($pod.serviceAccount).annotations }}
  annotations: {{- include "xylem.common.strings" (list .) | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
