#!/bin/sh
# Prints a sign-in link for the web UI, and commands to try. start.sh has already logged in.
set -eu

# curl reads the access token from its input, because arguments are visible in the process list.
answer=$(printf 'Authorization: Bearer %s\n' "$(xylem login --print-token)" |
  curl -fsS -m 10 --cacert /var/lib/user/xylem/ca.pem -H @- -X POST https://xylem.internal:7200/api/link) || {
  echo "welcome: no root proxy issued a sign-in link; check the logs of p1, p2 and p3, and try again" >&2
  exit 1
}
link=$(echo "$answer" | sed 's/.*"link": *"\([^"]*\)".*/\1/')
[ -n "$COMPOSE_PLUGIN" ] && compose='docker compose' || compose=docker-compose
api='balancer:7200 xylem.access.v1.AccessService'
token="TOKEN=\$($compose run --rm -T user xylem login --print-token)"
header="-expand-headers -H 'authorization: Bearer \${TOKEN}'"
open='{"open":{"target":{"leaf":"berlin","node":"web","port":80}}}'
request="{\"data\":\"$(printf 'GET / HTTP/1.0\r\n\r\n' | base64)\"}"

cat <<END
Open the web UI with this single-use sign-in link, and accept the certificate of the deployment's own CA:
  https://${PUBLIC_ROOT:-localhost:$PUBLIC_PORT}/#link=$link

Open a shell behind the firewall:
  $compose run --rm user ssh web.berlin

Call the gRPC API: list the nodes, watch the members and their claims, and fetch a page through a stream:
  $compose run --rm grpcurl $api/ListNodes
  $compose run --rm grpcurl $api/WatchMembership
  $token $compose run --rm -e TOKEN grpcurl $header -d '$open $request' $api/Dial

Watch the same members and claims in etcd:
  $compose exec etcd etcdctl watch --prefix /xylem/v1/

Replace the root proxies one at a time. The shell stays open, and Mesh in the web UI shows the agents claim each new one:
  for p in p1 p2 p3; do $compose up -d --no-deps --force-recreate \$p && $compose exec -T \$p xylem ready; done

Add ten root proxies, and remove them again with root-proxy=0. Every agent claims each of them:
  $compose up -d --scale root-proxy=10

See the traces in Jaeger:
  http://localhost:16686
END
