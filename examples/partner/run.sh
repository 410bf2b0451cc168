#!/bin/bash
# Starts a node with the tenants Acme and Globex, admits Globex to Acme's skill `refund`, and runs refund.py.
# Requires posthouse and posthoused on PATH, and the package posthouse in $PYTHON (default: python3).
set -euo pipefail
work=$(mktemp -d)

# Settings of your own would override the addresses and keys in the credentials.
for variable in "${!POSTHOUSE_@}" "${!SKYTALE_@}"; do
  [ "$variable" = POSTHOUSE_AGENT_LIBRARY ] || unset "$variable"
done
export XDG_STATE_HOME=$work XDG_CONFIG_HOME=$work

at_node=(--admin-socket "$work/admin.sock")
posthoused --data "$work/data" "${at_node[@]}" --grpc 127.0.0.1:0 --http 127.0.0.1:0 --registry 127.0.0.1:0 \
  >"$work/node.log" 2>&1 &
node=$!
trap 'kill "$node" && wait "$node"; rm -rf "$work"' EXIT
until grep -qs '^READY' "$work/node.log"; do
  kill -0 "$node" 2>/dev/null || { cat "$work/node.log" >&2; exit 1; }
  sleep 0.1
done

# quietly WORD...: runs a command at the node, and shows its output only if it fails.
quietly() {
  posthouse "$@" "${at_node[@]}" >"$work/command.log" 2>&1 || { cat "$work/command.log" >&2; return 1; }
}

# Each organisation has its own root key. They exchange only the roots' fingerprints.
quietly tenant create acme --root "$work/acme.root"
quietly tenant create globex --root "$work/globex.root"
acme_fingerprint=$(posthouse root show "$work/acme.root" -o name)
globex_fingerprint=$(posthouse root show "$work/globex.root" -o name)

quietly credential create cashier --root "$work/acme.root" --serve refund --out "$work/cashier.cred"
quietly policy admit 'globex/*' --skill refund --fingerprint "$globex_fingerprint" --root "$work/acme.root"

quietly credential create buyer --root "$work/globex.root" --out "$work/buyer.cred"
quietly policy trust acme "$acme_fingerprint" --root "$work/globex.root"

"${PYTHON:-python3}" "$(dirname "$0")/refund.py" "$work/cashier.cred" "$work/buyer.cred"
