#!/bin/bash
# Runs one cluster in three regions on this machine, with one node for each region; production has three in each.
# It shows that a call stays in its caller's region, that a region keeps working while it is cut off, and that a job
# survives the loss of a region. It uses the ports 7001 to 7003 and 8441 to 8443, and takes about two minutes.
# Requires posthouse and posthoused on PATH, and the package posthouse in $PYTHON (default: python3).
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
python=${PYTHON:-python3}
work=$(mktemp -d)
cd "$work"

# Settings of your own would override the addresses and keys in the credentials.
for variable in "${!POSTHOUSE_@}" "${!SKYTALE_@}"; do
  [ "$variable" = POSTHOUSE_AGENT_LIBRARY ] || unset "$variable"
done
export XDG_STATE_HOME=$work XDG_CONFIG_HOME=$work

clean_up() {
  local status=$? running
  [ $status = 0 ] || tail -n 5 ./*.log >&2
  mapfile -t running < <(jobs -p)
  kill -CONT "${running[@]}" 2>/dev/null || true
  kill "${running[@]}" 2>/dev/null || true
  wait
  rm -rf "$work"
}
trap clean_up EXIT

# eventually COMMAND...: repeats a command until it succeeds, for 90 seconds at most.
eventually() {
  local end=$((SECONDS + 90))
  until "$@" >command.log 2>&1; do
    [ $SECONDS -lt $end ] || { echo "run.sh: this did not succeed in time: $*" >&2; return 1; }
    sleep 0.5
  done
}

# prepare REGION NUMBER WORD...: runs `posthouse cluster WORD...` for a node with its own directory and ports.
prepare() {
  posthouse cluster "${@:3}" --region "$1" --node-name "$1" --data "$work/$1" --host 127.0.0.1 --no-start \
    --cluster-port "700$2" --edge-port "844$2" \
    --set grpc=127.0.0.1:0 --set http=127.0.0.1:0 --set registry.listen=127.0.0.1:0
}

join() { prepare "$1" "$2" join "$(posthouse cluster token -o name)"; }

declare -A node
start() {
  posthoused --data "$work/$1" >"$1.log" 2>&1 &
  node[$1]=$!
}

is_healthy() {
  posthouse check >check.log || true
  grep -qE '^members +ok +3 of 3 nodes up' check.log && grep -qE '^metadata +ok +in etcd on ap, eu, us' check.log \
    && grep -qE '^slots +ok +4108, ' check.log && grep -qE '^copies +ok +all 8192 replicas in sync' check.log
}

last_answer_is() { [ "$(tail -n 1 answers.log)" = "$1" ]; }

# The profile `wan` selects timeouts for round trips of up to 200 ms.
prepare us 2 create --profile wan >command.log
start us
export POSTHOUSE_DATA=$work/us
eventually join eu 1
start eu
eventually join ap 3
start ap
eventually is_healthy

# Tenants and credentials are valid in every region.
{
  posthouse tenant create acme --root acme.root
  posthouse credential create greeter --root acme.root --serve greet --out greeter.cred
  posthouse credential create visitor --root acme.root --out visitor.cred
} >command.log 2>&1

# An agent normally uses the nearest node. Here all nodes are equally near, so each agent gets its region's address.
export POSTHOUSE_NEAREST=false
eu=https://127.0.0.1:8441 us=https://127.0.0.1:8442 ap=https://127.0.0.1:8443
POSTHOUSE_URL=$eu "$python" "$here/greeter.py" eu >greeter-eu.log 2>&1 &
eu_worker=$!
POSTHOUSE_URL=$us "$python" "$here/greeter.py" us >greeter-us.log 2>&1 &
us_worker=$!
eventually grep "serving in eu" greeter-eu.log
eventually grep "serving in us" greeter-us.log

# greet URL OPTION...
greet() { POSTHOUSE_URL=$1 posthouse skill call greet hi --credential-file visitor.cred "${@:2}" 2>>caller.log; }

echo "A caller in eu hears: $(greet $eu)"
echo "A caller in us hears: $(greet $us)"
# This region has no worker, so its call spills over to the nearest region with a free one.
echo "A caller in ap hears: $(greet $ap)"

POSTHOUSE_URL=$eu,$us "$python" "$here/steady.py" >>answers.log 2>steady.log &
caller=$!
eventually last_answer_is "hello from eu"

# To eu, two frozen nodes look like the loss of its links. Agents that have signed in go on until their tokens expire.
# Jobs and channels would wait, because they need a quorum of the regions.
kill -STOP "${node[us]}" "${node[ap]}"
sleep 10
truncate -s 0 answers.log
sleep 5
echo "While eu is cut off, its caller hears: $(tail -n 2 answers.log | paste -sd ,)"
kill -CONT "${node[us]}" "${node[ap]}"
eventually is_healthy

# A call with a key is a job, which has a replica in each region.
before=$(greet $eu --key job-1)
disown "${node[eu]}" $eu_worker
kill -9 "${node[eu]}" $eu_worker
eventually last_answer_is "hello from us"
echo "After the loss of eu, its caller hears: $(tail -n 1 answers.log)"

# Without any worker, the job's result can only come from a replica.
kill $caller $us_worker
wait $us_worker
after=$(greet $ap --key job-1)
[ "$after" = "$before" ]
echo "The job's result has survived the region."
