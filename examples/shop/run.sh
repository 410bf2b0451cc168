#!/bin/bash
# Takes a worker from its code to its deployment: starts a node, creates credentials, runs shop.py in two processes, and
# traces a call that fails.
# Requires posthouse and posthoused on PATH, and the package posthouse in $PYTHON (default: python3).
set -euo pipefail
here=$(realpath "$(dirname "$0")")
python=$(realpath --no-symlinks "$(command -v "${PYTHON:-python3}")")
work=$(mktemp -d)
cd "$work"

# Settings of your own would override the addresses and keys in the credentials.
for variable in "${!POSTHOUSE_@}" "${!SKYTALE_@}"; do
  [ "$variable" = POSTHOUSE_AGENT_LIBRARY ] || unset "$variable"
done
export XDG_STATE_HOME=$work XDG_CONFIG_HOME=$work

stop_all() {
  jobs -pr | xargs -r kill
  wait
  rm -rf "$work"
}
trap stop_all EXIT

posthoused --data data --admin-socket "$work/admin.sock" --grpc 127.0.0.1:0 --http 127.0.0.1:0 --registry 127.0.0.1:0 \
  >node.log 2>&1 &
node=$!
until grep -qs '^READY' node.log; do
  kill -0 "$node" 2>/dev/null || { cat node.log >&2; exit 1; }
  sleep 0.1
done
export POSTHOUSE_ADMIN_SOCKET=$work/admin.sock

echo "== Create a tenant, its root, and two credentials"
# A credential has the agent's name, the skills that it may serve, and the relay's address. It is the only setting that
# you deploy. The root signs the credentials, and stays with you.
posthouse tenant create acme --root acme.root >/dev/null
posthouse credential create shop --root acme.root --serve quote --out shop.cred
posthouse credential create customer --root acme.root --out customer.cred

echo "== Start two workers"
# Processes with the same credential share the skill's calls. POSTHOUSE_WORKER_NAME is optional.
workers=()
for name in shop-1 shop-2; do
  POSTHOUSE_CREDENTIAL_FILE=shop.cred POSTHOUSE_WORKER_NAME=$name "$python" "$here/shop.py" 2>"$name.log" &
  workers+=($!)
done
until [ "$(posthouse queue workers acme/quote 2>/dev/null | grep -c healthy)" = 2 ]; do
  for worker in "${workers[@]}"; do
    kill -0 "$worker" 2>/dev/null || { cat shop-*.log >&2; exit 1; }
  done
  sleep 0.2
done

echo "== Call the skill, and list its workers"
# The first attempt fails on one worker, and the retry succeeds on the other. The caller sees only the result.
POSTHOUSE_CREDENTIAL_FILE=customer.cred "$python" "$here/customer.py" tea
posthouse queue workers acme/quote

echo "== Order something that the shop does not sell"
POSTHOUSE_CREDENTIAL_FILE=customer.cred "$python" "$here/customer.py" cocoa 2>error.log || cat error.log
ID=$(sed -n 's/^call id: //p' error.log)

echo "== Read the call's timeline as the operator"
posthouse queue call "$ID"

echo "== Read it as the tenant"
posthouse queue call "$ID" --credential-file shop.cred

echo "== Find the traceback"
# The relay cannot read the exception, but the worker has logged it under the same id.
grep -A 20 "$ID" shop-*.log

echo "== Stop the workers"
# On SIGTERM, a worker gives its running calls time to finish.
for worker in "${workers[@]}"; do
  kill "$worker"
  wait "$worker"
  echo "a worker has exited with $?"
done
