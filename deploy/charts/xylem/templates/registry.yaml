{{- $name := include "xylem.name" . }}
{{- $pod := include "xylem.podValues" (list . .Values.registry) | fromJson }}
{{- $account := ($pod.serviceAccount).name | default $name }}
{{- $selector := printf "app.kubernetes.io/instance=%s,app.kubernetes.io/component=root-proxy" .Release.Name }}
{{- $issuer := list "tokens" "kubernetes" (printf "--secret=%s-join" $name) (printf "--selector=%s" $selector) }}
{{- $isStopped := .Values.registry.maintenance }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-registry
  labels: {{- include "xylem.labels" . | nindent 4 }}
  {{- with $pod.statefulSetAnnotations }}
  annotations: {{- include "xylem.common.strings" (list .) | nindent 4 }}
  {{- end }}
spec:
  replicas: {{ .Values.registry.replicas }}
  serviceName: {{ $name }}-registries
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "xylem.pods" (list . "registry") | nindent 6 }}
  template:
    metadata:
      {{- include "xylem.podMetadata" (list . "registry" $pod) | nindent 6 }}
    spec:
      {{- include "xylem.common.pod" $pod | nindent 6 }}
      serviceAccountName: {{ $account | quote }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ $pod.terminationGracePeriodSeconds | default 20 | int }}
      containers:
        {{- if $isStopped }}
        # The registry is stopped. The admin container has its configuration and volumes, for `xylem restore`.
        - name: admin
          args: {{ toJson $issuer }}
        {{- else }}
        - name: registry
          args: [registry, --config, /etc/xylem/config/registry.yaml]
          ports:
            - { name: grpc, containerPort: 7100 }
            - { name: enrol, containerPort: 7101 }
            - { name: ops, containerPort: 9100 }
          {{- include "xylem.probes" $pod | nindent 10 }}
        {{- end }}
          {{- include "xylem.common.container" (list $pod .Chart.AppVersion) | nindent 10 }}
          env:
            - { name: XYLEM_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: XYLEM_ENROL_ADVERTISE, value: '$(XYLEM_ID).{{ $name }}-registries.{{ .Release.Namespace }}.svc:7101' }
            {{- include "xylem.common.env" $pod | nindent 12 }}
          {{- include "xylem.common.fields" (pick $pod "envFrom") | nindent 10 }}
          resources: {{- toYaml .Values.registry.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/xylem }
            - { name: config, mountPath: /etc/xylem/config, readOnly: true }
            {{- include "xylem.common.volumeMounts" $pod | nindent 12 }}
            {{- if .Values.etcd.secretName }}
            - { name: etcd, mountPath: /etc/xylem/etcd, readOnly: true }
            {{- end }}
        {{- if not $isStopped }}
        # Issues a join token to each root proxy that has not joined yet. Administrators also run their commands here.
        - name: admin
          {{- include "xylem.common.container" (list $pod .Chart.AppVersion) | nindent 10 }}
          args: {{ toJson $issuer }}
          env:
            - { name: XYLEM_ADMIN_DIR, value: /var/lib/xylem/registry/admin }
            - { name: XYLEM_IDENTITY_DIR, value: /var/lib/xylem/registry/admin }
            - { name: XYLEM_ROOT, value: '{{ $name }}:{{ splitList ":" .Values.address | last }}' }
          resources:
            {{- with $pod.adminResources }}
            {{- toYaml . | nindent 12 }}
            {{- else }}
            requests: { cpu: 10m, memory: 96Mi }
            limits: { memory: 256Mi }
            {{- end }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/xylem, readOnly: true }
            - { name: tmp, mountPath: /tmp }
        {{- end }}
            - { name: kubernetes, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
        {{- with $pod.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - { name: config, configMap: { name: {{ $name }} } }
        {{- include "xylem.common.volumes" $pod | nindent 8 }}
        {{- if .Values.etcd.secretName }}
        - { name: etcd, secret: { secretName: {{ .Values.etcd.secretName | quote }}, defaultMode: 0440 } }
        {{- end }}
        # Only the admin container mounts the Kubernetes API credentials.
        - name: kubernetes
          projected:
            defaultMode: 0440
            sources:
              - serviceAccountToken: { path: token, expirationSeconds: 3600 }
              - configMap: { name: kube-root-ca.crt, items: [{ key: ca.crt, path: ca.crt }] }
              - downwardAPI: { items: [{ path: namespace, fieldRef: { fieldPath: metadata.namespace } }] }
  volumeClaimTemplates:
    {{- include "xylem.volume" (dict "size" .Values.registry.storage "class" .Values.storageClassName) | nindent 4 }}
---
# Routes root proxies and administrators to any ready registry.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-registry
  labels: {{- include "xylem.labels" . | nindent 4 }}
spec:
  selector: {{- include "xylem.pods" (list . "registry") | nindent 4 }}
  ports:
    - { name: grpc, port: 7100, targetPort: grpc }
    - { name: enrol, port: 7101, targetPort: enrol }
---
# Gives each registry a stable DNS name.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-registries
  labels: {{- include "xylem.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "xylem.pods" (list . "registry") | nindent 4 }}
  ports:
    - { name: enrol, port: 7101, targetPort: enrol }
{{- if include "xylem.common.isOn" ($pod.serviceAccount).create }}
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
{{- if include "xylem.common.isOn" (.Values.rbac).create }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- include "xylem.labels" . | nindent 4 }}
rules:
  - { apiGroups: [''], resources: [pods], verbs: [list] }
  - { apiGroups: [''], resources: [secrets], verbs: [get, patch], resourceNames: [{{ $name }}-join] }
  # Kubernetes cannot restrict the create verb to a resource name.
  - { apiGroups: [''], resources: [secrets], verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "xylem.labels" . | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $account | quote }}, namespace: {{ .Release.Namespace }} }
{{- end }}
{{- if ($pod.podDisruptionBudget).enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-registry
  labels: {{- include "xylem.labels" . | nindent 4 }}
spec:
  {{- include "xylem.common.disruptions" ($pod.podDisruptionBudget | default dict) | nindent 2 }}
  selector:
    matchLabels: {{- include "xylem.pods" (list . "registry") | nindent 6 }}
{{- end }}
