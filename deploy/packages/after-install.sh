#!/bin/sh
# Creates the system users and, after an upgrade, restarts the running services.
set -e
[ -x "$(command -v systemd-sysusers)" ] && systemd-sysusers xylem.conf
# The services use jemalloc only if it works here. It may be missing, or built for another page size.
if errors=$(LD_PRELOAD=libjemalloc.so.2 /usr/bin/xylem --version 2>&1 >/dev/null) && [ -z "$errors" ]; then
  printf 'LD_PRELOAD=libjemalloc.so.2\nMALLOC_CONF=background_thread:true,narenas:1\n' >/usr/lib/xylem-allocator.env
else
  rm -f /usr/lib/xylem-allocator.env
fi
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
systemctl try-restart 'xylem*.service'
