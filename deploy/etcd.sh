#!/bin/sh
# Starts an etcd member for docker-compose.yml, from its existing data if it has any. Otherwise it joins the other members,
# or if there are none, the first member restores the latest backup. Backups are taken at startup and every ten minutes.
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

# Adds this member to the cluster and sets the variables that etcd needs to join it.
join() {
  for other in etcd etcd-2 etcd-3; do
    [ "$other" = "$ETCD_NAME" ] && continue
    members=$(ETCDCTL_ENDPOINTS=http://$other:2379 etcdctl member list 2>/dev/null) || continue
    # Remove an earlier member of the same name whose data was lost, because it still counts towards the quorum.
    lost=$(echo "$members" | sed -n "s|^\([0-9a-f]*\),.*, $url, .*|\1|p")
    [ -z "$lost" ] || ETCDCTL_ENDPOINTS=http://$other:2379 etcdctl member remove "$lost"
    answer=$(ETCDCTL_ENDPOINTS=http://$other:2379 etcdctl member add "$ETCD_NAME" --peer-urls="$url") || return 1
    eval "$(echo "$answer" | grep '^ETCD_INITIAL_CLUSTER')"
    return
  done
  return 1
}

# Other members may still be starting. Wait half a minute for them rather than risk creating a second cluster.
join_running_members() {
  for _ in $(seq 30); do
    timeout 2 getent hosts etcd-2 >/dev/null || timeout 2 getent hosts etcd-3 >/dev/null || return 1
    join && return
    sleep 1
  done
  return 1
}

if [ -d "$ETCD_DATA_DIR/member" ]; then
  echo 'etcd.sh: starting with existing data'
elif [ "$ETCD_NAME" != etcd ]; then
  until join; do sleep 1; done
elif [ -e "$backup" ] && ! join_running_members; then
  echo "etcd.sh: no data and no other members; restoring the backup from $(date -r "$backup")" >&2
  rm -rf "$ETCD_DATA_DIR"
  # Revisions must never decrease; see "Snapshots of etcd or of a disk" in docs/operate/backup-and-restore.md.
  etcdutl snapshot restore "$backup" --data-dir "$ETCD_DATA_DIR" --bump-revision 1000000000 --mark-compacted \
    --name "$ETCD_NAME" --initial-cluster "$ETCD_INITIAL_CLUSTER" --initial-advertise-peer-urls "$url"
fi

while sleep 5; do
  etcdctl snapshot save "$backup.$ETCD_NAME" >/dev/null 2>&1 && mv "$backup.$ETCD_NAME" "$backup" && sleep 600
done &
exec etcd
