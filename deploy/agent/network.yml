# Offers every container in a Docker network. Use it together with docker-compose.yml; see docs/operate/docker.md.
services:
  agent:
    # Without --node, the agent keeps the nodes that it already has. Each agent of a site needs its own name.
    command: [join, --if-needed, '--name=${AGENT_NAME:-docker}', --discover=docker]
    environment:
      XYLEM_DISCOVER_DOCKER_NETWORK: '${DOCKER_NETWORK:-xylem}'
      XYLEM_DISCOVER_DOCKER_SOCKET: '${DOCKER_SOCKET:-/var/run/docker.sock}'
    labels: { xylem.expose: 'false' }
    networks: [default, offered]
    # The agent only lists containers, but access to this socket is equivalent to root on the machine.
    volumes:
      - '${DOCKER_SOCKET:-/var/run/docker.sock}:${DOCKER_SOCKET:-/var/run/docker.sock}'
      # A restarted engine creates a new socket, which appears only in the directory.
      - '${DOCKER_SOCKET:-/var/run/docker.sock}/..:/run/host${DOCKER_SOCKET:-/var/run/docker.sock}/..:ro'
    group_add: ['${DOCKER_GID:?set it in .env to the output of: stat -c %g /var/run/docker.sock}']

networks:
  offered: { external: true, name: '${DOCKER_NETWORK:-xylem}' }
