/**
 * Installs the packages named by its arguments without starting their services. Debian's maintainer scripts consult
 * policy-rc.d before they start one; see deb-systemd-invoke(1p) and invoke-rc.d(8).
 */
export const APT_SCRIPT = `
set -e
guard=/usr/sbin/policy-rc.d
if [ ! -e "$guard" ]; then
  trap 'rm -f "$guard"' EXIT
  trap 'exit 130' INT TERM HUP
  printf '#!/bin/sh\\nexit 101\\n' > "$guard"
  chmod 755 "$guard"
fi
# apt's unprivileged user may not be able to write to the caller's TMPDIR.
export DEBIAN_FRONTEND=noninteractive TMPDIR=/var/tmp
apt-get -q update
apt-get -q install -y --no-install-recommends -o DPkg::Lock::Timeout=300 "$@"
`;
