#!/bin/sh
# Builds the base images for docker-compose.yml without an image registry, using debootstrap and `docker import`.
# Node and npm come from the npm registry. Requires root, debootstrap, docker and npm.
#
#   sh deploy/local-images.sh && docker-compose --env-file deploy/local-images.env up --build -d
#
# Debian has no Jaeger package, so a small OTLP receiver replaces it (GET http://localhost:16686/spans).
# It has no grpcurl either, so that image is built only if grpcurl is in PATH.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
suite=${DEBIAN_SUITE:-bookworm}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT INT TERM

for tool in debootstrap docker npm; do
  command -v "$tool" >/dev/null || { echo "local-images: '$tool' is required; run: apt-get install debootstrap docker.io npm" >&2; exit 1; }
done
exists() { docker image inspect "$1" >/dev/null 2>&1; }

if ! exists localhost/xylem-base/debian; then
  echo "local-images: building Debian $suite with debootstrap (about a minute)"
  debootstrap --variant=minbase --include=ca-certificates "$suite" "$work/root" >"$work/debootstrap.log" 2>&1 || { tail -5 "$work/debootstrap.log" >&2; exit 1; }
  # Copy the host's trust store, for hosts that reach the npm registry through a TLS-intercepting proxy.
  cp -L /etc/ssl/certs/ca-certificates.crt "$work/root/etc/ssl/certs/ca-certificates.crt"
  rm -rf "$work/root/var/cache/apt/archives/"*.deb
  tar -C "$work/root" -c . | docker import -c 'ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin' -c 'CMD ["bash"]' - localhost/xylem-base/debian >/dev/null
fi

if ! exists localhost/xylem-base/node; then
  echo 'local-images: installing the pinned Node and npm from the npm registry'
  mkdir -p "$work/node/bin" "$work/node/lib"
  node=$(node "$here/../tools/launcher/fetch.mjs")
  cp "$node" "$work/node/bin/node"
  cp -R "${node%/*/bin/node}/npm" "$work/node/lib/npm"
  printf '#!/bin/sh\nexec node /usr/local/lib/npm/bin/npm-cli.js "$@"\n' >"$work/node/bin/npm"
  chmod 755 "$work/node/bin/npm"
  cat >"$work/node/Dockerfile" <<'DOCKER'
FROM localhost/xylem-base/debian
RUN apt-get update && apt-get install -y --no-install-recommends libatomic1 && rm -rf /var/lib/apt/lists/*
COPY bin /usr/local/bin
COPY lib /usr/local/lib
ENV NODE_EXTRA_CA_CERTS=/etc/ssl/certs/ca-certificates.crt
DOCKER
  docker build -q -t localhost/xylem-base/node "$work/node" >/dev/null
fi

# Usage: from_debian <image> <packages> <further Dockerfile instructions>
from_debian() {
  exists "localhost/xylem-base/$1" && return
  echo "local-images: building $1 from Debian's $2"
  printf 'FROM localhost/xylem-base/debian\nRUN apt-get update && apt-get install -y --no-install-recommends %s && rm -rf /var/lib/apt/lists/*\n%s\n' "$2" "$3" |
    docker build -q -t "localhost/xylem-base/$1" - >/dev/null
}
from_debian haproxy haproxy ''
from_debian etcd 'etcd-server etcd-client' 'RUN cp /usr/bin/etcd /usr/bin/etcdctl /usr/local/bin/'
from_debian prometheus prometheus 'ENTRYPOINT ["prometheus"]'

if ! exists localhost/xylem-base/otlp; then
  echo 'local-images: building an OTLP receiver to replace Jaeger'
  mkdir "$work/otlp"
  cp "$here/otlp-receiver.mjs" "$work/otlp/"
  printf 'FROM localhost/xylem-base/node\nCOPY otlp-receiver.mjs /\nCMD ["node", "/otlp-receiver.mjs"]\n' >"$work/otlp/Dockerfile"
  docker build -q -t localhost/xylem-base/otlp "$work/otlp" >/dev/null
fi

if ! exists localhost/xylem-base/grpcurl && command -v grpcurl >/dev/null; then
  echo "local-images: copying this machine's grpcurl"
  install -D "$(command -v grpcurl)" "$work/grpcurl/grpcurl"
  printf 'FROM localhost/xylem-base/debian\nCOPY grpcurl /bin/\n' >"$work/grpcurl/Dockerfile"
  docker build -q -t localhost/xylem-base/grpcurl "$work/grpcurl" >/dev/null
fi
echo 'local-images: ready'
