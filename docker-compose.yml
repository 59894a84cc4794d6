# A complete deployment on one machine: etcd, a registry, three root proxies behind HAProxy, Jaeger, and two leaf clusters
# on isolated networks that the root cluster cannot reach. See docs/operate/docker.md.
#
#   docker-compose up --build -d
#   docker-compose run --rm user welcome
#
# `--scale root-proxy=10` adds ten root proxies.
# The `ha` profile adds two etcd members and a second registry. The `metrics` profile adds Prometheus and Grafana.
# The localhost/* images are built here.

x-limits: &limits
  restart: unless-stopped
  mem_limit: 512m
  # Core dumps are disabled because they would contain private keys.
  # There is no `nofile`, because a container does not start if that exceeds the Docker engine's own limit.
  ulimits: { core: 0 }
  logging: { driver: json-file, options: { max-size: 10m, max-file: '5' } }

x-service: &service
  <<: *limits
  # Checks /readyz of the service in this container.
  healthcheck: { test: [CMD, /usr/bin/xylem, ready], interval: 30s, timeout: 5s, retries: 2 }
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  environment: &environment
    XYLEM_TELEMETRY_OTLP_ENDPOINT: http://jaeger:4318

# The registry, root proxies and leaf agents share one image, which contains a single executable.
x-root-proxy: &root-proxy
  <<: *service
  image: &image localhost/xylem
  pull_policy: never
  build:
    &build {
      context: .,
      dockerfile: deploy/Dockerfile,
      target: xylem,
      args:
        &bases {
          NODE_IMAGE: '${XYLEM_NODE_IMAGE:-node:26.15.1-bookworm-slim}',
          DEBIAN_IMAGE: '${XYLEM_DEBIAN_IMAGE:-debian:bookworm-slim}',
          ETCD_IMAGE: '${XYLEM_ETCD_IMAGE:-gcr.io/etcd-development/etcd:v3.6.17}',
        },
    }
  command: [root-proxy, --config, /etc/xylem/config.yaml]
  networks: [root]
  depends_on:
    enrolment: { condition: service_healthy }
  stop_grace_period: 45s

x-root-proxy-environment: &root-proxy-environment
  <<: *environment
  XYLEM_OPS_LISTEN: 0.0.0.0:9101
  XYLEM_REPLICAS_DIR: /var/lib/xylem-replicas

x-root-proxy-volumes:
  - &root-proxy-config ./deploy/root-proxy.yaml:/etc/xylem/config.yaml:ro
  # The replicas' audit logs and recordings, which the other root proxies search after a replica has stopped.
  - &replica-files replica-files:/var/lib/xylem-replicas:ro

x-leaf-agent: &leaf-agent
  <<: *service
  image: *image
  pull_policy: never
  build: *build
  command: [leaf-agent, --config, /etc/xylem/config.yaml]
  depends_on:
    enrolment: { condition: service_healthy }
    balancer: { condition: service_started }
  stop_grace_period: 45s

x-node: &node
  <<: *limits
  image: localhost/xylem-demo-node
  pull_policy: never
  build: { context: ., dockerfile: deploy/Dockerfile, target: demo-node, args: *bases }
  depends_on:
    ssh-keys: { condition: service_completed_successfully }

x-etcd: &etcd
  <<: *limits
  image: localhost/xylem-etcd
  pull_policy: never
  build: { context: ., dockerfile: deploy/Dockerfile, target: etcd, args: *bases }
  healthcheck: { test: [CMD, etcdctl, endpoint, health], interval: 30s, timeout: 10s, retries: 2 }
  # etcd is on a separate network, because only registries may access it.
  networks: [store]

x-registry: &registry
  <<: *service
  image: *image
  pull_policy: never
  build: *build
  command: [registry, --config, /etc/xylem/config.yaml]
  networks: [store, root]

services:
  # Issues a join token to each service on demand: at its first start, and after its certificate expired while it was down.
  enrolment:
    <<: *service
    image: localhost/xylem-enrolment
    pull_policy: never
    build: { context: ., dockerfile: deploy/Dockerfile, target: enrolment, args: *bases }
    environment:
      HOME: /tmp
      XYLEM_ADMIN_DIR: /var/lib/xylem/registry-1/admin
      XYLEM_IDENTITY_DIR: /var/lib/xylem/registry-1/admin
      XYLEM_REGISTRY: registry:7100,registry-2:7100
      XYLEM_ROOT: balancer:7200
    volumes:
      - registry-1:/var/lib/xylem:ro
      - token-p1:/tokens/p1
      - token-p2:/tokens/p2
      - token-p3:/tokens/p3
      - token-replicas:/tokens/replicas
      - token-berlin-a:/tokens/berlin-a
      - token-berlin-b:/tokens/berlin-b
      - token-tokyo-a:/tokens/tokyo-a
      - login:/user
    networks: [root]
    healthcheck: { test: [CMD, test, -e, /tmp/ready], interval: 3s, timeout: 5s, retries: 20 }
    depends_on:
      registry: { condition: service_started }

  # Generates the SSH keys of the demo user and the nodes on first start. They are unrelated to Xylem's certificates.
  ssh-keys:
    image: localhost/xylem-demo-node
    pull_policy: never
    build: { context: ., dockerfile: deploy/Dockerfile, target: demo-node, args: *bases }
    entrypoint: [sh, /usr/local/bin/keys.sh]
    network_mode: none
    volumes: ['user-ssh:/keys/user', 'berlin-web-ssh:/keys/berlin-web', 'tokyo-db-ssh:/keys/tokyo-db']

  etcd:
    <<: *etcd
    environment: { ETCD_NAME: etcd }
    volumes: ['etcd:/var/lib/etcd', 'etcd-backup:/var/lib/etcd-backup']
  etcd-2:
    <<: *etcd
    profiles: [ha]
    environment: { ETCD_NAME: etcd-2 }
    volumes: ['etcd-2:/var/lib/etcd', 'etcd-backup:/var/lib/etcd-backup']
  etcd-3:
    <<: *etcd
    profiles: [ha]
    environment: { ETCD_NAME: etcd-3 }
    volumes: ['etcd-3:/var/lib/etcd', 'etcd-backup:/var/lib/etcd-backup']

  registry:
    <<: *registry
    environment: &registry-environment
      <<: *environment
      XYLEM_ID: registry-1
      XYLEM_OPS_LISTEN: 0.0.0.0:9100
      # The public address of the load balancer, which appears in join tokens and login commands.
      XYLEM_ROOT: ${XYLEM_ROOT:-localhost:7200}
      XYLEM_STORE_KIND: etcd
      XYLEM_STORE_ENDPOINTS: http://etcd:2379,http://etcd-2:2379,http://etcd-3:2379
      # This is safe only because the `store` network is internal and contains nothing but etcd and the registries.
      XYLEM_STORE_ANY_ETCD_CLIENT_BECOMES_ADMINISTRATOR: 'true'
    volumes:
      - registry-1:/var/lib/xylem
      - ./deploy/registry.yaml:/etc/xylem/config.yaml:ro
      - ./deploy/policy.yaml:/etc/xylem/policy.yaml:ro
    depends_on:
      etcd: { condition: service_started }
  registry-2:
    <<: *registry
    profiles: [ha]
    environment:
      <<: *registry-environment
      XYLEM_ID: registry-2
    volumes:
      - registry-2:/var/lib/xylem
      - ./deploy/registry.yaml:/etc/xylem/config.yaml:ro
      - ./deploy/policy.yaml:/etc/xylem/policy.yaml:ro
    depends_on:
      enrolment: { condition: service_healthy }

  p1:
    <<: *root-proxy
    environment: { <<: *root-proxy-environment, XYLEM_ID: p1, XYLEM_PEER_ADVERTISE: 'p1:7201' }
    volumes: ['p1:/var/lib/xylem', 'token-p1:/run/xylem', *root-proxy-config, *replica-files]
  p2:
    <<: *root-proxy
    environment: { <<: *root-proxy-environment, XYLEM_ID: p2, XYLEM_PEER_ADVERTISE: 'p2:7201' }
    volumes: ['p2:/var/lib/xylem', 'token-p2:/run/xylem', *root-proxy-config, *replica-files]
  p3:
    <<: *root-proxy
    environment: { <<: *root-proxy-environment, XYLEM_ID: p3, XYLEM_PEER_ADVERTISE: 'p3:7201' }
    volumes: ['p3:/var/lib/xylem', 'token-p3:/run/xylem', *root-proxy-config, *replica-files]
  # Further root proxies, of which none runs by default. deploy/replica.sh names each after its container.
  root-proxy:
    <<: *root-proxy
    image: localhost/xylem-replica
    build: { context: ., dockerfile: deploy/Dockerfile, target: replica, args: *bases }
    scale: 0
    environment: { <<: *root-proxy-environment, XYLEM_REPLICAS_IS_REPLICA: 'true' }
    volumes:
      - token-replicas:/run/xylem
      - replica-files:/var/lib/xylem-replicas
      - *root-proxy-config

  balancer:
    <<: *limits
    image: ${XYLEM_HAPROXY_IMAGE:-haproxy:3.2-alpine}
    # Sized for `maxconn` in deploy/haproxy.cfg: each connection takes up to 32 KiB of buffers.
    mem_limit: 2g
    # The port for agents, users and browsers outside this machine.
    ports: ['${XYLEM_PORT:-7200}:7200']
    command: [haproxy, -f, /usr/local/etc/haproxy/haproxy.cfg]
    volumes: ['./deploy/haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro']
    networks:
      root: {}
      edge: {}
      # Every root proxy certificate contains this name, so any HTTP client can verify it.
      users: { aliases: [xylem.internal] }

  berlin-a:
    <<: *leaf-agent
    environment: { <<: *environment, XYLEM_LEAF: berlin, XYLEM_AGENT: berlin-a, XYLEM_OPS_LISTEN: '0.0.0.0:9102' }
    volumes:
      - berlin-a:/var/lib/xylem
      - token-berlin-a:/run/xylem
      - ./deploy/berlin.yaml:/etc/xylem/config.yaml:ro
    networks: [edge, berlin]
  berlin-b:
    <<: *leaf-agent
    environment: { <<: *environment, XYLEM_LEAF: berlin, XYLEM_AGENT: berlin-b, XYLEM_OPS_LISTEN: '0.0.0.0:9102' }
    volumes:
      - berlin-b:/var/lib/xylem
      - token-berlin-b:/run/xylem
      - ./deploy/berlin.yaml:/etc/xylem/config.yaml:ro
    networks: [edge, berlin]
  tokyo-a:
    <<: *leaf-agent
    environment: { <<: *environment, XYLEM_LEAF: tokyo, XYLEM_AGENT: tokyo-a, XYLEM_OPS_LISTEN: '0.0.0.0:9102' }
    volumes:
      - tokyo-a:/var/lib/xylem
      - token-tokyo-a:/run/xylem
      - ./deploy/tokyo.yaml:/etc/xylem/config.yaml:ro
    networks: [edge, tokyo]

  berlin-web:
    <<: *node
    hostname: berlin-web
    volumes: ['berlin-web-ssh:/etc/demo-node:ro']
    networks: [berlin]
  tokyo-db:
    <<: *node
    hostname: tokyo-db
    volumes: ['tokyo-db-ssh:/etc/demo-node:ro']
    networks: [tokyo]

  # A client machine with curl, ssh and xylem that logs in by password. Start it with `docker-compose run --rm user ...`.
  user:
    image: localhost/xylem-user
    pull_policy: never
    build: { context: ., dockerfile: deploy/Dockerfile, target: user, args: *bases }
    profiles: [tools]
    depends_on:
      enrolment: { condition: service_healthy }
      ssh-keys: { condition: service_completed_successfully }
    volumes: ['user:/var/lib/user/xylem', 'login:/etc/xylem/login:ro', 'user-ssh:/etc/xylem/ssh:ro']
    environment:
      OTEL_EXPORTER_OTLP_ENDPOINT: http://jaeger:4318
      # JSON also works with the receiver that replaces Jaeger in deploy/local-images.sh.
      OTEL_EXPORTER_OTLP_PROTOCOL: http/json
      # For deploy/user/welcome.sh. Docker sets the last variable when it runs Compose as a plugin.
      PUBLIC_ROOT: ${XYLEM_ROOT:-}
      PUBLIC_PORT: ${XYLEM_PORT:-7200}
      COMPOSE_PLUGIN: ${DOCKER_CLI_PLUGIN_ORIGINAL_CLI_COMMAND:-}
    networks: [users]

  # grpcurl with the certificate that `user` got at its last login.
  grpcurl:
    image: ${XYLEM_GRPCURL_IMAGE:-fullstorydev/grpcurl:v1.9.3}
    profiles: [tools]
    # Only root can read the key.
    user: '0'
    cap_drop: [ALL]
    working_dir: /login
    entrypoint: [/bin/grpcurl, -cacert=ca.pem, -cert=cert.pem, -key=key.pem, -authority=xylem.internal]
    volumes: ['user:/login:ro']
    networks: [users]

  jaeger:
    <<: *limits
    image: ${XYLEM_JAEGER_IMAGE:-jaegertracing/jaeger:2.22.0}
    ports: ['127.0.0.1:16686:16686']
    # Agents and the CLI export spans too. This is the only service besides the load balancer that they can reach.
    networks: [root, edge, users]

  prometheus:
    <<: *limits
    image: ${XYLEM_PROMETHEUS_IMAGE:-prom/prometheus:v3.16.0}
    profiles: [metrics]
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=30d
    ports: ['127.0.0.1:9090:9090']
    volumes: ['./deploy/observability:/etc/prometheus:ro', 'prometheus:/prometheus']
    networks: [root, edge]
  grafana:
    <<: *limits
    image: ${XYLEM_GRAFANA_IMAGE:-grafana/grafana:13.4.1}
    profiles: [metrics]
    # Grafana is read-only: dashboards are provisioned from files, and there is no administrator account.
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: 'true'
      GF_AUTH_DISABLE_LOGIN_FORM: 'true'
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: 'true'
      GF_ANALYTICS_REPORTING_ENABLED: 'false'
      GF_ANALYTICS_CHECK_FOR_UPDATES: 'false'
    ports: ['127.0.0.1:3000:3000']
    volumes:
      - ./deploy/observability/grafana:/etc/grafana/provisioning:ro
      - ./deploy/observability/dashboards:/var/lib/grafana/dashboards:ro
    networks: [root]

networks:
  store: { internal: true }
  root: {}
  # This network represents the internet, over which leaf clusters reach the load balancer.
  edge: {}
  users: {}
  berlin: { internal: true }
  tokyo: { internal: true }

volumes:
  etcd: {}
  etcd-2: {}
  etcd-3: {}
  etcd-backup: {}
  registry-1: {}
  registry-2: {}
  p1: {}
  p2: {}
  p3: {}
  replica-files: {}
  berlin-a: {}
  berlin-b: {}
  tokyo-a: {}
  token-p1: {}
  token-p2: {}
  token-p3: {}
  token-replicas: {}
  token-berlin-a: {}
  token-berlin-b: {}
  token-tokyo-a: {}
  login: {}
  user: {}
  user-ssh: {}
  berlin-web-ssh: {}
  tokyo-db-ssh: {}
  prometheus: {}
