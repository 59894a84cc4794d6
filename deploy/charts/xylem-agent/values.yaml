# Required. The name of this leaf cluster, and the host and port of the root proxies.
leaf: '' # berlin
root: '' # root.example.com:443

# What users may reach. Set at least one of nodes, networks, discovery and kubectl; the agents connect to nothing else.
nodes: []
# - name: grafana
#   ports: [{ port: 80, address: 'grafana.monitoring:80' }]
networks: []
# - { dnsSuffixes: [monitoring], ports: [80, 3000] }

# Offers the Services that have the annotation or label xylem/expose: "true". The agents get a service account that may
# list and watch Services in these namespaces, and nothing else.
discovery:
  enabled: false
  namespaces: [] # default: the release's namespace; ['*'] for all

# Offers this cluster's API server to `xylem kubeconfig`. The agents get a service account that may impersonate users.
kubectl:
  enabled: false
  groups: [] # the only Kubernetes groups that the agents may impersonate; the policy grants them with kubernetesGroups
  users: [] # the only Xylem users that the agents may impersonate; default: any user name
  userPrefix: 'xylem:' # the Kubernetes user name is this prefix and the Xylem user name

# Lets each pod join with its service account token, which a rule from `xylem workload-rules add` must accept.
idToken:
  pin: '' # the CA pin that the command prints; setting it turns this on
  audience: '' # default: the host in root

# Without idToken, a Secret whose key `token` holds one token for all pods: xylem tokens add --uses 20 --site <leaf> --shared
fleetTokenSecret: ''

# Without idToken and fleetTokenSecret, a Secret that maps each pod name to a join token from `xylem tokens add`.
joinSecret: '' # default: <release>-join

image:
  repository: localhost/xylem # a local build; the charts of a release name its image here
  tag: '' # default: the chart's appVersion
  digest: '' # sha256:...
  pullPolicy: '' # default: Never for localhost/xylem without a digest, otherwise IfNotPresent
  pullSecrets: []

replicas: 1
# Minimizes idle traffic, for a cluster on a mobile or satellite data plan.
metered: false
# Extra leaf-agent.yaml keys, merged over those that the chart sets.
config: {}
# Extra environment variables in the format of a container's `env`, such as HTTPS_PROXY or OTEL_EXPORTER_OTLP_ENDPOINT.
env: []
storage: 100Mi
storageClassName: ''
resources:
  requests: { cpu: 20m, memory: 128Mi }
  # Enough for 850 sealed connections; further dials are refused. See docs/operate/monitoring.md#memory.
  limits: { memory: 512Mi }

# Creates a PodMonitor for the Prometheus Operator.
monitoring: false
# Extra labels for the PodMonitor. Prometheus ignores resources that do not match its selectors.
# For kube-prometheus-stack, set its release name: { release: kube-prometheus-stack }.
monitoringLabels: {}

# The agents get an account if it has a name or annotations, or if discovery, kubectl or idToken needs one.
serviceAccount:
  create: true # false uses an existing account
  name: '' # default: <release>
  annotations: {}
# Also accepts minAvailable or maxUnavailable. By default, one pod may be unavailable.
podDisruptionBudget:
  enabled: false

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

# The remaining values have the format of the Kubernetes fields.
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
priorityClassName: ''
runtimeClassName: ''
dnsPolicy: ''
dnsConfig: {}
hostAliases: []
terminationGracePeriodSeconds: null # default: 45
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
