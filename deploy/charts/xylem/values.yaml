# Where agents and users reach the root proxies: the name and port of the load balancer. Needed.
address: '' # root.example.com:443

image:
  repository: xylem/xylem
  tag: '' # default: the version of this chart
  pullPolicy: IfNotPresent
  pullSecrets: []

# The first policy, as in docs/operate/policy.md. From then on: xylem policy set.
policy: {}

service:
  type: LoadBalancer
  annotations: {}
  # Local: root proxies see where clients are.
  externalTrafficPolicy: Local

rootProxy:
  replicas: 2
  # Keys of root-proxy.yaml beside those that this chart sets.
  config: {}
  storage: 2Gi
  resources:
    requests: { cpu: 100m, memory: 192Mi }
    limits: { memory: 1Gi }

registry:
  # More than one needs etcd.
  replicas: 1
  config: {}
  storage: 2Gi
  resources:
    requests: { cpu: 50m, memory: 192Mi }
    limits: { memory: 512Mi }

# Without endpoints the registry keeps a store of its own.
etcd:
  endpoints: [] # [https://etcd-0.etcd:2379]
  # Secret with ca.crt, tls.crt and tls.key, as cert-manager writes it.
  secretName: ''

storageClassName: '' # default: that of the cluster

# Metrics and alerts, for the operator of Prometheus.
monitoring: false

nodeSelector: {}
tolerations: []
