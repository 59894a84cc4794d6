#!/bin/bash
# Runs a command where it can start a Kubernetes node without changing the host. See cluster.ts.
set -eu

if [ "$1" != --inside ]; then
  TMPDIR=$(mktemp -d)
  export TMPDIR
  groups=()
  if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    # In cgroup v2, a group that holds processes cannot pass controllers to its children.
    groups+=("/sys/fs/cgroup/xylem-node-$$")
  else
    while IFS=: read -r _ name path; do
      [ -z "$name" ] || groups+=("/sys/fs/cgroup/${name#name=}$path/xylem-node-$$")
    done </proc/self/cgroup
  fi
  mkdir "${groups[@]}"
  (
    for group in "${groups[@]}"; do
      if [[ $group == */cpuset/* ]]; then cp "$group"/../cpuset.{cpus,mems} "$group"; fi
      echo $BASHPID >"$group/cgroup.procs"
    done
    # In cgroup v2, the group at the root of the new namespace must hold no process, not even the parent that waits.
    leave='if [ -e "$0/cgroup.controllers" ]; then mkdir "$0/init"; echo $$ >"$0/init/cgroup.procs"; fi; exec "$@"'
    exec unshare --cgroup sh -ec "$leave" "${groups[0]}" \
      unshare --net --pid --mount-proc --uts --ipc --kill-child bash "$0" --inside "$@"
  ) &
  # The pause lets the kernel end the processes of the namespace.
  trap 'kill -KILL $! 2>/dev/null && sleep 5; rm -rf "$TMPDIR"; find "${groups[@]}" -type d -delete' EXIT
  wait $!
  exit
fi
shift

hostname node
mkdir "$TMPDIR/lib"
mount --bind "$TMPDIR/lib" /var/lib
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /var/log
cp /etc/hosts /run/hosts
mount --bind /run/hosts /etc/hosts

# The kubelet requires these values, which no namespace separates from the host's.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1; do
  file=$(mktemp -p /run)
  echo "${setting#*=}" >"$file"
  mount --bind "$file" "/proc/sys/${setting%=*}"
done

# Mounted again, the hierarchies start at the groups that were created above.
type=$(stat -f -c %T /sys/fs/cgroup)
umount --recursive /sys/fs/cgroup
if [ "$type" = cgroup2fs ]; then
  mount -t cgroup2 none /sys/fs/cgroup
else
  mount -t tmpfs tmpfs /sys/fs/cgroup
  for name in $(cut -d: -f2 /proc/self/cgroup); do
    mount --mkdir -t cgroup -o "$name" cgroup "/sys/fs/cgroup/${name#name=}"
  done
fi
mount --make-rshared /

ip link set lo up
ip link add node up type bridge
ip address add 10.200.0.1/24 dev node
ip route add 10.96.0.0/16 dev node
ip route add 192.0.2.0/24 dev node

# As process 1, the shell also reaps the orphans of containerd.
"$@" &
wait $!
