#!/bin/bash
# Uses the desk from a shell. A refund asks for an approval, its worker is killed, and another one pays after the answer.
# Requires posthouse on PATH, the package posthouse in $PYTHON (default: python3), and `posthouse dev` or a credential.
set -euo pipefail

start_worker() {
  "${PYTHON:-python3}" "$(dirname "$0")/worker.py" &
  worker=$!
}
start_worker
trap 'kill "$worker" && wait "$worker"' EXIT
for _ in $(seq 50); do posthouse skill show chat >/dev/null 2>&1 && break; sleep 0.2; done

key=$(posthouse skill submit chat --json '{"text": "Please refund 40 euros"}' -o name)
question=$(posthouse skill question chat "$key" --timeout 1m -o name)
posthouse skill question chat "$key"

printf '\n== Process %s has asked, and is killed. A person answers "yes", and a new worker starts.\n' "$worker"
kill -KILL "$worker"
wait "$worker" 2>/dev/null || true
posthouse skill answer chat "$key" "$question" yes >/dev/null
start_worker
posthouse skill result chat "$key" --timeout 1m
echo
