#!/bin/sh
# Runs a command in the first pod before a change, unless it would block a first installation or a repair.
# A template cannot decide that: Argo CD renders without a cluster, and runs upgrade hooks at every sync.
# The only program here is kubectl.
#   usage: drain.sh STATEFULSET NEW_REPLICAS IMMUTABLE COMMAND ...
#     IMMUTABLE   the name in the new selector, and NAME:CLASS:SIZE of each new volume claim, with spaces between them
set -eu
name=$1
wanted=$2
immutable=$3
shift 3

# Fails if the API server is going to refuse the new StatefulSet.
require_same_immutable_fields() {
  claim='{.metadata.name}:{.spec.storageClassName}:{.spec.resources.requests.storage}'
  fields="{.spec.selector.matchLabels.app\\.kubernetes\\.io/name}{range .spec.volumeClaimTemplates[*]} $claim{end}"
  old=$(kubectl get statefulset "$name" --output="jsonpath=$fields")
  new=${immutable%% *}
  for claim in ${immutable#* }; do
    # This writes a size as the API server stores it, and creates nothing.
    size=$(kubectl create quota size --hard="storage=${claim##*:}" --dry-run=client --output='jsonpath={.spec.hard.storage}')
    new="$new ${claim%:*}:$size"
  done
  [ "$old" = "$new" ] || {
    echo "no node was drained: a StatefulSet cannot change its selector or its volume claims, from \"$old\" to \"$new\"" >&2
    exit 1
  }
}

counts=$(kubectl get statefulset "$name" --ignore-not-found --output='jsonpath={.spec.replicas}/{.status.readyReplicas}')
replicas=${counts%/*}
ready=${counts#*/}
if [ "${replicas:-0}" = 0 ]; then
  # Pods outlive a StatefulSet that was deleted with --cascade=orphan.
  pods=$(kubectl get pod "$name-0" "$name-$wanted" --ignore-not-found --output=name)
  if [ -z "$pods" ]; then
    echo "nothing to drain: $name has no pods"
    exit 0
  fi
elif [ "$replicas" = "$wanted" ] && [ "${ready:-0}" -lt "$replicas" ]; then
  echo "nothing to drain: $name keeps its size, and ${ready:-0} of $replicas pods are ready"
  exit 0
elif [ "$wanted" -lt "$replicas" ]; then
  require_same_immutable_fields
fi
exec kubectl exec "$name-0" --container=posthouse -- "$@"
