#!/bin/sh
# Lets tests in a privileged container create cgroups with limits, as Docker, the kubelet and the memory tests do.
# In cgroup v2, a container's group can pass controllers to its children only after its processes have left it.
set -eu
cd /sys/fs/cgroup
# Neither cgroup v1 nor the root group of a whole machine has this file.
[ -e cgroup.type ] || exit 0
mkdir -p init
# A process may start or exit while the others are moved.
for _ in 1 2 3 4 5; do
  for process in $(cat cgroup.procs); do echo "$process" >init/cgroup.procs || true; done 2>/dev/null
  if sed -E 's/[^ ]+/+&/g' cgroup.controllers >cgroup.subtree_control; then exit 0; fi
done
echo 'cannot enable the cgroup controllers; run this as root in a container that was started with --privileged' >&2
exit 1
