#!/bin/bash
# Sets up two organisations on this machine, runs the trip planner, and redeploys a specialist while it answers.
# Requires posthouse and posthoused on PATH, and the package posthouse in $PYTHON (default: python3).
#   usage: run.sh [SOCKET...]     the admin sockets of a throwaway cluster for Acme; default: start one node
set -euo pipefail
here=$(dirname "$0")
python=${PYTHON:-python3}
work=$(mktemp -d)
mkdir "$work/data"

# Settings of your own would override the addresses and keys in the credentials.
for variable in "${!POSTHOUSE_@}" "${!SKYTALE_@}"; do
  [ "$variable" = POSTHOUSE_AGENT_LIBRARY ] || unset "$variable"
done
export XDG_STATE_HOME=$work/state
# The agents share one output. Without a buffer, Python writes a line and its end apart, so lines could merge.
unset PYTHONUNBUFFERED

finish() {
  local status=$? pid
  # The newest first, so that agents stop before their nodes.
  for pid in $(jobs -pr | tac); do
    kill "$pid" 2>/dev/null || true
    wait "$pid" || true
  done
  if [ $status = 0 ]; then rm -rf "$work"; else echo "The example stopped early. Its logs are in $work." >&3; fi
}
exec 3>&2 # Reaches the terminal also when a command with redirected output fails.
trap finish EXIT

step() { printf '\n== %s\n' "$*"; }

# wait_for PID PATTERN FILE: waits until the process has written a matching line.
wait_for() {
  for _ in $(seq 600); do
    grep -qs "$2" "$3" && return
    kill -0 "$1" 2>/dev/null || break
    sleep 0.1
  done
  echo "No line matches '$2' in $3." >&2
  return 1
}

start_node() {
  posthoused --data "$work/data/$1" --admin-socket "$work/$1.sock" \
    --grpc 127.0.0.1:0 --http 127.0.0.1:0 --registry 127.0.0.1:0 >"$work/$1.log" 2>&1 &
  wait_for $! '^READY' "$work/$1.log"
}

# start_agent NAME [ARGUMENT...]: a credential is the only setting that an agent needs.
start_agent() {
  POSTHOUSE_CREDENTIAL_FILE=$work/$1.cred "$python" "$here/$1.py" "${@:2}" &
}

step "Acme and Globex each have a cluster and a root key. They exchange only public cards and fingerprints."
if [ $# = 0 ]; then
  start_node acme
  set -- "$work/acme.sock"
fi
start_node globex
# The policy commands keep their copies with the example's other files.
export XDG_CONFIG_HOME=$work
at_acme=(--admin-socket "$1")
at_acme_last_node=(--admin-socket "${!#}")
at_globex=(--admin-socket "$work/globex.sock")
{
  posthouse tenant create acme --no-key "${at_acme[@]}"
  posthouse root create acme --out "$work/acme.root"
  posthouse federation card acme.example "${at_acme[@]}" >"$work/acme.card"
  acme_fingerprint=$(posthouse root show "$work/acme.root" -o name)

  posthouse tenant create globex --no-key "${at_globex[@]}"
  posthouse root create globex --out "$work/globex.root"
  posthouse federation card globex.example "${at_globex[@]}" >"$work/globex.card"
  globex_fingerprint=$(posthouse root show "$work/globex.root" -o name)

  posthouse federation add "$work/globex.card" "${at_acme[@]}"
  posthouse credential create guide --root "$work/acme.root" --serve guide --out "$work/guide.cred" "${at_acme[@]}"
  posthouse credential create planner --root "$work/acme.root" --out "$work/planner.cred" "${at_acme_last_node[@]}"
  posthouse policy trust globex@globex.example "$globex_fingerprint" --root "$work/acme.root" "${at_acme[@]}"

  posthouse federation add "$work/acme.card" "${at_globex[@]}"
  posthouse credential create rail --root "$work/globex.root" --serve timetable --out "$work/rail.cred" "${at_globex[@]}"
} >"$work/setup.log" 2>&1
posthouse policy admit 'acme@acme.example/*' --skill timetable --fingerprint "$acme_fingerprint" \
  --root "$work/globex.root" "${at_globex[@]}"

step "Acme's planner searches for specialists, and streams their answers."
start_agent guide
guide=$!
VERSION=1 start_agent rail
rail=$!
start_agent planner trip-1 Vienna > >(tee "$work/planner.log")
planner=$!
wait_for "$planner" '^trains: 08:10' "$work/planner.log"

step "Globex redeploys its worker in the middle of the answer. The stream goes on."
kill "$rail"
wait "$rail"
VERSION=2 start_agent rail
rail=$!
wait "$planner"

step "Both specialists stop. A new planner process resumes the trip, and gets the stored answers."
kill "$guide" "$rail"
wait "$guide" "$rail"
start_agent planner trip-1 Vienna
wait $!

step "Globex's relay knows the call, but has stored only ciphertext."
posthouse queue calls globex/timetable "${at_globex[@]}"
if grep -rlaF Vienna "$work/data"; then
  echo "These files contain plaintext." >&2
  exit 1
fi
echo "No file of the relay contains \"Vienna\"."
