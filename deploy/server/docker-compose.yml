# A single server. Set SERVER_NAME and ACME_EMAIL in .env beside this file; see docs/operate/docker.md.
services:
  server:
    image: ${XYLEM_IMAGE:-localhost/xylem}
    pull_policy: never
    build: { context: ../.., dockerfile: deploy/Dockerfile, target: xylem }
    command:
      - server
      - --address=${SERVER_NAME:?set it in .env to the DNS name of this server}
      - --port=443
      - --acme=${ACME_EMAIL:?set it in .env to your email address}
      - --user=admin
    ports: ['443:443']
    # Lets the unprivileged user bind port 443 inside the container. Docker sets this by itself, but Podman does not.
    sysctls: { net.ipv4.ip_unprivileged_port_start: 0 }
    environment: { XDG_STATE_HOME: /var/lib }
    volumes: ['xylem-server:/var/lib/xylem']
    restart: unless-stopped
    stop_grace_period: 50s
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ['no-new-privileges:true']
    ulimits: { core: 0 }

volumes:
  xylem-server:
