#!/bin/sh
# Issues join tokens to the services of docker-compose.yml, and creates the demo user's initial password.
#
# Each token file is a named pipe on a volume shared only with one service. Opening it for writing blocks until the
# service opens it for reading, which happens at its first start and after its certificate expired while it was down.
# A token is therefore created on demand, used immediately and never stored on disk.
set -eu
umask 077
trap '' PIPE

# Retries until the registry responds, while the service waits on the pipe. A closed pipe is not an error.
token() {
  # One command runs at a time, because ten at once would exceed the container's memory.
  until token=$(flock /tmp/tokens.lock xylem tokens add "$@" 2>"/tmp/$service.reason"); do
    echo "no token for $service yet: $(cat "/tmp/$service.reason")" >&2
    sleep 1
  done
  printf '%s\n' "$token" 2>/dev/null || true
}

# Usage: hand_out <service> <pipe> <flags for xylem tokens add>...
hand_out() {
  service=$1 pipe=$2 && shift 2
  [ -p "$pipe" ] || { rm -f "$pipe" && mkfifo -m 600 "$pipe"; }
  while :; do
    token "$@" --name "$service" >"$pipe"
    echo "issued a token to $service"
    # Give the reader time to close the pipe, so that it does not receive a second token.
    sleep 1
  done
}

# Each replica creates its own pipe; see replica.sh.
serve_replicas() {
  served=' '
  while sleep 0.5; do
    for pipe in /tokens/replicas/root-proxy-*; do
      name=${pipe##*/}
      case $served in *" $name "*) continue ;; esac
      [ -p "$pipe" ] || continue
      served="$served$name "
      hand_out "$name" "$pipe" --role proxy &
    done
  done
}

for proxy in p1 p2 p3; do hand_out "$proxy" "/tokens/$proxy/token" --role proxy & done
for agent in berlin-a berlin-b; do hand_out "$agent" "/tokens/$agent/token" --leaf berlin & done
hand_out tokyo-a /tokens/tokyo-a/token --leaf tokyo &
serve_replicas &

# The CA pin that `users add` prints is written last, so its presence means that the password is valid.
if [ ! -e /user/pin ]; then
  head -c 24 /dev/urandom | base64 >/user/password
  until xylem users add demo --replace --password-file /user/password >/tmp/added; do sleep 1; done
  sed -n 's/.*--pin \(sha256:[0-9a-f]*\).*/\1/p' /tmp/added >/user/pin
fi
echo 'enrolment is ready'
touch /tmp/ready
trap 'trap "" TERM INT; kill 0; exit 0' TERM INT
wait
