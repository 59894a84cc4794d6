# Required. The public host name and port of the load balancer, to which agents and users connect.
address: '' # root.example.com:443

image:
  repository: localhost/xylem # a local build; the charts of a release name its image here
  tag: '' # default: the chart's appVersion
  digest: '' # sha256:...
  pullPolicy: '' # default: Never for localhost/xylem without a digest, otherwise IfNotPresent
  pullSecrets: []

# The initial access policy; see docs/operate/policy.md. Change it later with `xylem policy set`.
policy: {}

# Every pod keeps an audit log on its volume. This sets audit.file, so that a registry refuses logins and changes while
# it cannot write its log. objectStorage implies it.
auditFiles: false

service:
  type: LoadBalancer
  annotations: {}
  # Local preserves client IP addresses.
  externalTrafficPolicy: Local
  labels: {}
  loadBalancerClass: ''
  loadBalancerIP: ''
  loadBalancerSourceRanges: []
  nodePort: null
  ipFamilyPolicy: ''
  ipFamilies: []
  # More ports of the root proxies, such as published TCP and UDP ports.
  extraPorts: [] # [{ name: game, port: 20000, protocol: UDP }]

# A Secret with tls.crt and tls.key for the web UI and web apps, as cert-manager writes it. Renewals need no restart.
webCertificate:
  secretName: ''

# An Ingress for the host name in `address`. Agents and the CLI connect through it with WebSockets; see
# docs/operate/connectivity.md. Set service.type to ClusterIP if the Ingress is the only way in.
ingress:
  enabled: false
  className: '' # default: the cluster's default ingress class
  annotations: {}
  labels: {}
  # Annotations for the Service behind the Ingress, such as cloud.google.com/backend-config.
  serviceAnnotations: {}
  # false omits the Ingress's tls section, for load balancers that take their certificate from an annotation.
  tls: true
  # A Secret with the TLS certificate for all hosts. Without it, the ingress controller uses its own certificate.
  secretName: ''
  # The host names of web apps.
  extraHosts: [] # ['*.apps.example.com']
  # The networks of the ingress controller's pods. X-Forwarded-For is trusted only from these.
  balancers: [] # [10.42.0.0/16]

rootProxy:
  # See docs/operate/large-fleets.md for the number and size of root proxies above 1,000 machines.
  replicas: 2
  # How long a stopping pod still accepts connections. The load balancer must notice the stop in this time.
  stopDelaySeconds: 5
  # Extra root-proxy.yaml keys, merged over those that the chart sets.
  config: {}
  # Extra environment variables in the format of a container's `env`, such as HTTPS_PROXY or OTEL_EXPORTER_OTLP_ENDPOINT.
  env: []
  # A volume with release files that the web UI offers for download, such as { persistentVolumeClaim: { claimName: x } }.
  # It replaces the files in an image that was built with `--target xylem-downloads`. See docs/operate/install.md.
  downloadsVolume: {}
  storage: 2Gi
  resources:
    requests: { cpu: 100m, memory: 192Mi }
    # Enough for 2,000 sealed connections or 4,900 agents. See docs/operate/monitoring.md#memory.
    limits: { memory: 1Gi }
  # Root proxies get an account if it has a name or annotations, or if objectStorage has a bucket and no Secret.
  serviceAccount:
    create: true # false uses an existing account
    name: '' # default: <release>-root
    annotations: {}
  # Also accepts minAvailable or maxUnavailable. By default, one pod may be unavailable.
  podDisruptionBudget:
    enabled: true

registry:
  # More than one replica requires etcd.
  replicas: 1
  # Stops the registries for a restore; see docs/operate/kubernetes.md.
  maintenance: false
  # Extra registry.yaml keys, merged over those that the chart sets.
  config: {}
  # Extra environment variables in the format of a container's `env`, such as HTTPS_PROXY or OTEL_EXPORTER_OTLP_ENDPOINT.
  env: []
  storage: 2Gi
  # Enough for 1,000 machines. Use a memory limit of 1Gi for 10,000 and 4Gi for 100,000; docs/operate/large-fleets.md has
  # the other values for those sizes.
  resources:
    requests: { cpu: 50m, memory: 192Mi }
    limits: { memory: 512Mi }
  # Replaces the resources of the admin container.
  adminResources: {}
  # This account can read the root proxies' join tokens.
  serviceAccount:
    create: true # false uses an existing account
    name: '' # default: <release>
    annotations: {}
  # Also accepts minAvailable or maxUnavailable. By default, one pod may be unavailable.
  podDisruptionBudget:
    enabled: false

# An external etcd cluster. Without endpoints, the registry uses its embedded store.
etcd:
  endpoints: [] # [https://etcd-0.etcd:2379]
  # A Secret with ca.crt, tls.crt and tls.key, in the format that cert-manager writes.
  secretName: ''

# An S3-compatible bucket in which audit logs and session recordings outlive their pods; see docs/operate/audit-log.md.
objectStorage:
  bucket: ''
  endpoint: '' # default: Amazon S3
  region: '' # default: us-east-1
  prefix: ''
  addressing: '' # path or virtual-host; default: virtual-host for Amazon S3, otherwise path
  encryption: '' # AES256, aws:kms or aws:kms:dsse; default: the bucket's setting
  kmsKeyId: ''
  instanceRole: false # use the EC2 role of the Kubernetes node
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Without it, pods use the role of their service account.
  secretName: ''

storageClassName: '' # default: the cluster's default storage class

# Creates a PodMonitor and a PrometheusRule for the Prometheus Operator.
monitoring: false
# Extra labels for the PodMonitor and the PrometheusRule. Prometheus ignores resources that do not match its selectors.
# For kube-prometheus-stack, set its release name: { release: kube-prometheus-stack }.
monitoringLabels: {}

# Replaces the release name in the names of all objects. Changing it later creates new, empty volumes.
fullnameOverride: ''
# Labels for all pods and objects, except extraObjects.
commonLabels: {}
rbac:
  create: true
# More objects to install. An item that is a string is rendered as a template.
extraObjects: []

# Leaves the user and group IDs to OpenShift. Do not change it once the volumes hold data.
openshift: false

# PEM certificates of private CAs to trust for outgoing HTTPS, from a ConfigMap or a Secret. Pods read them at startup.
caBundle:
  configMapName: ''
  secretName: ''
  key: ca.crt

# The remaining values have the format of the Kubernetes fields, and apply to registries and root proxies. Each can
# also be set under `registry` or `rootProxy`, where it adds to a list, or replaces fields of a map.
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
priorityClassName: ''
runtimeClassName: ''
dnsPolicy: ''
dnsConfig: {}
hostAliases: []
terminationGracePeriodSeconds: null # default: 20 for registries, 40 to 45 for root proxies, which add stopDelaySeconds
podLabels: {}
podAnnotations: {}
statefulSetAnnotations: {}
envFrom: []
extraVolumes: [] # [{ name: files, secret: { secretName: files } }]
extraVolumeMounts: [] # [{ name: files, mountPath: /mnt/files, readOnly: true }]
extraInitContainers: []
extraContainers: []
# Each field replaces that of the chart, which meets the restricted Pod Security level with user and group 10001.
podSecurityContext: {}
containerSecurityContext: {}
# Each field replaces that of the chart's probe.
startupProbe: {} # { failureThreshold: 300 }
livenessProbe: {}
readinessProbe: {}
