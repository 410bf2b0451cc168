#!/bin/sh
# Runs before the node. If the ConfigMap in /request names a backup for this pod, it restores that, once for each id.
# It may be killed at any point, and deletes none of the node's data.
#
# The keys of the ConfigMap posthouse-restore:
#   id       any text that you have not used before
#   all      latest, for each node's newest backup
#   POD      latest, or the name of a backup of that pod; it overrides all
#   verify   false, to accept a backup with damaged messages
# To restore one node, name only its pod, and delete that pod. After a failure, correct or delete the ConfigMap, and delete
# the pod. The old data moves to /var/lib/posthouse/before-restore-TIME; delete it when you are satisfied with the result.
set -eu
backups=/var/backups/posthouse/$POSTHOUSE_NODE_NAME

refuse() {
  echo "cannot restore $POSTHOUSE_NODE_NAME: $*" >&2
  exit 1
}

cd /var/lib/posthouse
rm -rf restoring
request=/request/$POSTHOUSE_NODE_NAME
[ -e "$request" ] || request=/request/all
if [ ! -e "$request" ]; then
  echo "no restore is requested for $POSTHOUSE_NODE_NAME"
  exit 0
fi
[ -s /request/id ] || refuse "the ConfigMap has no id"
id=$(cat /request/id)
if [ -e data/restore-id ] && [ "$(cat data/restore-id)" = "$id" ]; then
  echo "the restore with id $id is already done"
  exit 0
fi

name=$(tr -d '[:space:]' <"$request")
complete=$(basename -a "$backups"/* | grep -Ex '[0-9]{8}T[0-9]{6}Z') || refuse "$backups has no backup"
[ "$name" != latest ] || name=$(echo "$complete" | tail -n 1)
echo "$complete" | grep -qFx -- "$name" || refuse "no backup \"$name\"; there are: $(echo "$complete" | paste -sd ' ')"

unset POSTHOUSE_ADMIN_SOCKET
restore() {
  [ ! -e /recovery/recovery.key ] || set -- --recovery-key-file /recovery/recovery.key "$@"
  posthouse backup restore --from "$backups/$name" --data "$PWD/restoring" --output name "$@" >/dev/null
}
if grep -qsx false /request/verify; then
  # An image before 0.4.0 lacks the option, and verifies nothing.
  restore --allow-damage || restore
elif ! { restore && posthouse channel verify --data "$PWD/restoring"; }; then
  refuse "backup $name cannot be verified: name another one, or add verify=false to the ConfigMap." \
    "An encrypted backup requires recovery.key in a Secret with the name of the ConfigMap."
fi
echo "$id" >restoring/restore-id
sync restoring/restore-id restoring
[ ! -e data ] || mv -vT data "before-restore-$(date -u +%Y%m%dT%H%M%SZ)"
mv -T restoring data
sync .
echo "restored backup $name"
