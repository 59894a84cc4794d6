# Required. The public host name and port of the load balancer, to which agents and users connect.
address: '' # root.example.com:443

image:
  repository: xylem/xylem
  tag: '' # default: the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: []

# The initial access policy; see docs/operate/policy.md. Change it later with `xylem policy set`.
policy: {}

service:
  type: LoadBalancer
  annotations: {}
  # Local preserves client IP addresses.
  externalTrafficPolicy: Local

# An Ingress for the host name in `address`. Agents and the CLI connect through it with WebSockets; see
# docs/operate/connectivity.md. Set service.type to ClusterIP if the Ingress is the only way in.
ingress:
  enabled: false
  className: '' # default: the cluster's default ingress class
  annotations: {}
  # A Secret with the TLS certificate for all hosts. Without it, the ingress controller uses its own certificate.
  secretName: ''
  # The host names of web apps.
  extraHosts: [] # ['*.apps.example.com']
  # The networks of the ingress controller's pods. X-Forwarded-For is trusted only from these.
  balancers: [] # [10.42.0.0/16]

rootProxy:
  replicas: 2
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
    limits: { memory: 1Gi }

registry:
  # More than one replica requires etcd.
  replicas: 1
  # Extra registry.yaml keys, merged over those that the chart sets.
  config: {}
  # Extra environment variables in the format of a container's `env`, such as HTTPS_PROXY or OTEL_EXPORTER_OTLP_ENDPOINT.
  env: []
  storage: 2Gi
  resources:
    requests: { cpu: 50m, memory: 192Mi }
    limits: { memory: 512Mi }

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
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Optionally, it also has AWS_SESSION_TOKEN.
  secretName: ''

storageClassName: '' # default: the cluster's default storage class

# Creates a PodMonitor and a PrometheusRule for the Prometheus Operator.
monitoring: false
# Extra labels for the PodMonitor and the PrometheusRule. Prometheus ignores resources that do not match its selectors.
# For kube-prometheus-stack, set its release name: { release: kube-prometheus-stack }.
monitoringLabels: {}

nodeSelector: {}
tolerations: []
