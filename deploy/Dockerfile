# The `xylem` target contains the executable with all commands and services, and the libraries that it needs.
#   docker build -f deploy/Dockerfile --target xylem -t localhost/xylem . && docker run localhost/xylem leaf-agent --help
# The base images can be replaced if no image registry is reachable; see docs/operate/docker.md.
ARG NODE_IMAGE=node:26.15.1-bookworm-slim
ARG DEBIAN_IMAGE=debian:bookworm-slim
ARG ETCD_IMAGE=gcr.io/etcd-development/etcd:v3.6.17

# Only the package manifests, so that a source change does not invalidate the layer that installs dependencies.
FROM ${NODE_IMAGE} AS manifests
WORKDIR /src
COPY . .
RUN mkdir /manifests && cp --parents package-lock.json .npmrc package.json */package.json */*/package.json libs/*/*/package.json /manifests

# Any Node version works here. The build downloads the pinned one, verifies its hash and embeds it in the executable.
FROM ${NODE_IMAGE} AS build
WORKDIR /src
COPY --from=manifests /manifests .
COPY tools/launcher.mjs tools/launcher.mjs
COPY tools/launcher tools/launcher
RUN node tools/launcher.mjs tools/launcher/fetch.mjs
COPY LICENSE tsconfig.base.json nx.json ./
COPY libs libs
COPY apps apps
COPY tools tools
RUN npm run package -- --executable && mv dist/xylem-* /usr/bin/xylem

FROM ${DEBIAN_IMAGE} AS files
RUN apt-get update && apt-get install -y --no-install-recommends libatomic1 libjemalloc2
COPY deploy/image-files.sh /
WORKDIR /image
RUN sh /image-files.sh "$(uname -m)"

# tools/shipping/image.ts takes the settings of a release's image from this stage.
FROM scratch AS xylem
COPY --from=files /image /
COPY --from=build /usr/bin/xylem /usr/bin/xylem
# jemalloc returns the memory of closed connections to the system.
ENV LD_PRELOAD=libjemalloc.so.2 MALLOC_CONF=background_thread:true,narenas:1
USER 10001:10001
ENTRYPOINT ["/usr/bin/xylem"]

# etcd with a shell for its startup script.
FROM ${ETCD_IMAGE} AS etcd-programs
FROM ${DEBIAN_IMAGE} AS etcd
COPY --from=etcd-programs /usr/local/bin/ /usr/local/bin/
COPY deploy/etcd.sh /
ENTRYPOINT ["sh", "/etcd.sh"]

# Debian with the executable, for the stages that need a shell.
FROM ${DEBIAN_IMAGE} AS debian-xylem
RUN apt-get update && apt-get install -y --no-install-recommends libatomic1 && rm -rf /var/lib/apt/lists/*
COPY --from=build /usr/bin/xylem /usr/bin/xylem

# Issues the join tokens for docker-compose.yml. It runs as the services' user, to share the admin key and token files.
FROM debian-xylem AS enrolment
RUN for name in p1 p2 p3 replicas berlin-a berlin-b tokyo-a; do mkdir -p "/tokens/$name"; done \
 && mkdir /user && chown -R 10001:10001 /tokens /user && chmod -R 700 /tokens /user
COPY deploy/enrolment.sh /
USER 10001:10001
ENTRYPOINT ["sh", "/enrolment.sh"]

# A root proxy that takes its name from its container.
FROM debian-xylem AS replica
RUN apt-get update && apt-get install -y --no-install-recommends libjemalloc2 && rm -rf /var/lib/apt/lists/* \
 && install -d -o 10001 -g 10001 -m 700 /var/lib/xylem-replicas /run/xylem
COPY deploy/replica.sh /
ENV LD_PRELOAD=libjemalloc.so.2 MALLOC_CONF=background_thread:true,narenas:1
USER 10001:10001
ENTRYPOINT ["sh", "/replica.sh"]

# The demo's client machine.
FROM debian-xylem AS user
RUN apt-get update && apt-get install -y --no-install-recommends openssh-client curl ca-certificates && rm -rf /var/lib/apt/lists/*
COPY deploy/user/ssh_config /etc/ssh/ssh_config.d/xylem.conf
COPY deploy/user/start.sh /usr/local/bin/start.sh
COPY deploy/user/welcome.sh /usr/local/bin/welcome
RUN chmod 755 /usr/local/bin/welcome
ENV XDG_CONFIG_HOME=/var/lib/user
ENTRYPOINT ["sh", "/usr/local/bin/start.sh"]
CMD ["bash"]

# A demo server behind the firewall, with sshd and a web page.
FROM ${DEBIAN_IMAGE} AS demo-node
RUN apt-get update && apt-get install -y --no-install-recommends openssh-server busybox && rm -rf /var/lib/apt/lists/* \
 && useradd --create-home --shell /bin/bash demo && passwd -d demo && mkdir -p /run/sshd
COPY deploy/node/start.sh deploy/node/keys.sh /usr/local/bin/
EXPOSE 22 80
ENTRYPOINT ["sh", "/usr/local/bin/start.sh"]

# These stages come last because Docker's legacy builder also builds every stage that precedes its target.
# The sidecars that provide names in a pod; see docs/reference/names.md.
FROM debian-xylem AS xylem-names
RUN apt-get update && apt-get install -y --no-install-recommends iproute2 nftables && rm -rf /var/lib/apt/lists/*
CMD ["xylem", "names", "serve"]

FROM build AS downloads
# The image already contains the executable for its own platform.
RUN npm run package -- --downloads && rm dist/xylem-*-linux-"$(node -p process.arch)".gz

# The `xylem` image plus the executables for all other platforms, which its root proxies offer for download.
FROM xylem AS xylem-downloads
COPY --from=downloads /src/dist/ /usr/share/xylem/downloads/
