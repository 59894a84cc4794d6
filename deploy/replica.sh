#!/bin/sh
# Starts one replica of the service `root-proxy` in docker-compose.yml. All replicas have the same configuration and
# volumes, so each takes its name from the number in its container's name, which Compose keeps when it replaces it.
set -eu
umask 077

address=$(hostname -i | cut -d ' ' -f 1)
# Docker's name server answers with a name such as xylem-root-proxy-3.xylem_root. /etc/hosts has only the container's ID.
number=$(timeout 10 getent -s dns hosts "$address" | sed -n 's/.*root-proxy[-_]\([0-9][0-9]*\)\..*/\1/p')
if [ -z "$number" ]; then
  echo "replica: the name of this container ($address) has no number; start it with: docker-compose up -d --scale root-proxy=1" >&2
  exit 2
fi
name=root-proxy-$number

# The key is kept in memory, so a replica joins at each start, even if an earlier one with its name was revoked.
# enrolment.sh writes a join token into this pipe whenever the root proxy reads it.
pipe=/run/xylem/$name
[ -p "$pipe" ] || mkfifo "$pipe"
exec xylem "$@" --id "$name" --peer-advertise "$address:7201" --identity-dir /tmp/identity --identity-token-file "$pipe"
