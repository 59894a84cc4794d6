#!/bin/sh
# Runs a Docker engine with its files in the directory $1, on the socket in DOCKER_HOST, until stdin closes. Stdin also
# closes when the caller is killed. To restart the engine while its containers keep running, create the file $1/restart
# and end the process in $1/pid.
#
# The engine has its own network namespace, so its bridges, firewall rules, network sysctls and published ports never
# exist in the machine's. Containers reach other hosts through slirp4netns, which needs no NAT rule on the machine.
# Kernel modules that the engine loads, such as br_netfilter, stay loaded.
[ "$2" = isolated ] || exec unshare --net sh "$0" "$1" isolated 3<"/proc/$$/ns/net"
# A supervisor may signal every process. Unlike an ignored signal, a handler is not inherited, so `cat` still ends.
trap : HUP INT TERM

nsenter --net=/proc/self/fd/3 slirp4netns --configure --disable-host-loopback $$ tap0 &
uplink=$!
# 10.0.2.3 is the DNS forwarder of slirp4netns.
echo "{ \"dns\": [\"10.0.2.3\"], \"live-restore\": true, \"deprecated-key-path\": \"$1/key.json\" }" >"$1/daemon.json"
# A private /run keeps the engine from using a containerd that is already running.
unshare --mount sh -c 'mount -t tmpfs none /run && while dockerd "$@" && rm "$0/restart"; do :; done' "$1" \
  --config-file "$1/daemon.json" --data-root "$1/data" --exec-root "$1/exec" --pidfile "$1/pid" -H "$DOCKER_HOST" &
cat >/dev/null

docker ps --all --quiet | xargs --no-run-if-empty timeout 60 docker rm --force
timeout 60 docker network prune --force
timeout 60 docker volume prune --force
rm -f "$1/restart"
kill "$uplink" $(cat "$1/pid")
wait
