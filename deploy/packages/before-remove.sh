#!/bin/sh
# Stops the services on removal (`remove` from dpkg, 0 from rpm), but not on an upgrade.
set -e
case "$1" in remove | 0) ;; *) exit 0 ;; esac
rm -f /usr/lib/xylem-allocator.env
[ -d /run/systemd/system ] || exit 0
if grep -qs '^ExecStart=/usr/bin/xylem ' /etc/systemd/system/xylem.names.service; then
  /usr/bin/xylem names uninstall || true
fi
# This includes the units that `xylem server` and `xylem join` installed for this package's executable.
grep -ls '^ExecStart=/usr/bin/xylem ' /usr/lib/systemd/system/xylem-*.service /etc/systemd/system/xylem-*.service |
  while read -r unit; do systemctl disable --now "${unit##*/}"; done
