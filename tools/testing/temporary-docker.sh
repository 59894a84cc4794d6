#!/bin/sh
# Runs a Docker engine with its files in the directory $1, on the socket in DOCKER_HOST, until stdin closes. Stdin also
# closes when the caller is killed. The script then undoes what dockerd leaves behind that affects other programs:
# its bridges, IP forwarding, and a FORWARD policy of DROP. The rules that match only those bridges remain.
forwarding=$(cat /proc/sys/net/ipv4/ip_forward)
policy=$(iptables -S FORWARD | sed -n 's/^-P FORWARD //p')
[ -e /sys/class/net/docker0 ] && had_bridge=yes
# A supervisor may signal every process. Unlike an ignored signal, a handler is not inherited, so `cat` still ends.
trap : HUP INT TERM

dockerd --data-root "$1/data" --exec-root "$1/exec" --pidfile "$1/pid" -H "$DOCKER_HOST" &
engine=$!
cat >/dev/null

docker ps --all --quiet | xargs --no-run-if-empty timeout 60 docker rm --force
timeout 60 docker network prune --force
timeout 60 docker volume prune --force
kill "$engine"
wait "$engine"
[ -n "$had_bridge" ] || ip link delete docker0
echo "$forwarding" >/proc/sys/net/ipv4/ip_forward
iptables -P FORWARD "$policy"
