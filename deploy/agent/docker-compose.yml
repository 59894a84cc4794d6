# An agent beside an app. Set XYLEM_JOIN_TOKEN in .env beside this file; see docs/operate/docker.md.
services:
  # Replace this with your app. It needs no published port.
  app:
    image: nginx:alpine
    restart: unless-stopped

  agent:
    image: ${XYLEM_IMAGE:-localhost/xylem}
    pull_policy: never
    build: { context: ../.., dockerfile: deploy/Dockerfile, target: xylem }
    # Offers the service `app` as the node `photos`. Each agent of a site needs its own --name.
    command: [join, --if-needed, --name=photos, --node=photos=app:80]
    environment: { XYLEM_JOIN_TOKEN: '${XYLEM_JOIN_TOKEN:-}', XDG_STATE_HOME: /var/lib }
    volumes: ['xylem-agent:/var/lib/xylem']
    restart: unless-stopped
    stop_grace_period: 45s
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ['no-new-privileges:true']
    ulimits: { core: 0 }

volumes:
  xylem-agent:
