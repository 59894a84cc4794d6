#!/bin/sh
# A member of the etcd of docker-compose.yml. It goes on with its data. A new one, or one whose volume is gone, joins the other members;
# with no other members, the first one takes the newest backup. A backup is made at the start and every ten minutes.
set -eu
url=http://$ETCD_NAME:2380
backup=/var/lib/etcd-backup/etcd.db
set -a
ETCD_DATA_DIR=/var/lib/etcd/data
ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380
ETCD_INITIAL_ADVERTISE_PEER_URLS=$url
ETCD_INITIAL_CLUSTER=$ETCD_NAME=$url
ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379
ETCD_ADVERTISE_CLIENT_URLS=http://$ETCD_NAME:2379

# Sets what etcd needs to know to start as one more member.
join() {
  for other in etcd etcd-2 etcd-3; do
    [ "$other" = "$ETCD_NAME" ] && continue
    members=$(ETCDCTL_ENDPOINTS=http://$other:2379 etcdctl member list 2>/dev/null) || continue
    # Of the same name, without the data that it had: it would count in every vote.
    lost=$(echo "$members" | sed -n "s|^\([0-9a-f]*\),.*, $url, .*|\1|p")
    [ -z "$lost" ] || ETCDCTL_ENDPOINTS=http://$other:2379 etcdctl member remove "$lost"
    answer=$(ETCDCTL_ENDPOINTS=http://$other:2379 etcdctl member add "$ETCD_NAME" --peer-urls="$url") || return 1
    eval "$(echo "$answer" | grep '^ETCD_INITIAL_CLUSTER')"
    return
  done
  return 1
}

# Others may be starting, too: a second cluster beside theirs would be worse than half a minute.
join_those_who_are_there() {
  for _ in $(seq 30); do
    timeout 2 getent hosts etcd-2 >/dev/null || timeout 2 getent hosts etcd-3 >/dev/null || return 1
    join && return
    sleep 1
  done
  return 1
}

if [ -d "$ETCD_DATA_DIR/member" ]; then
  echo 'etcd.sh: goes on with its data'
elif [ "$ETCD_NAME" != etcd ]; then
  until join; do sleep 1; done
elif [ -e "$backup" ] && ! join_those_who_are_there; then
  echo "etcd.sh: no data, and no other members: restoring the backup of $(date -r "$backup")" >&2
  rm -rf "$ETCD_DATA_DIR"
  # Revisions must not go back: docs/operate/backup-and-restore.md, "etcd snapshots".
  etcdutl snapshot restore "$backup" --data-dir "$ETCD_DATA_DIR" --bump-revision 1000000000 --mark-compacted \
    --name "$ETCD_NAME" --initial-cluster "$ETCD_INITIAL_CLUSTER" --initial-advertise-peer-urls "$url"
fi

while sleep 5; do
  etcdctl snapshot save "$backup.$ETCD_NAME" >/dev/null 2>&1 && mv "$backup.$ETCD_NAME" "$backup" && sleep 600
done &
exec etcd
