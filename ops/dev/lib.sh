# Shared by the scripts of ops/dev; sourced, not run.
# Names, in order: where release and debug builds go, and how output is shown.
repo=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$repo"
scratch=${POSTHOUSE_SCRATCH:-$repo/.build}
configuration=release
if [ -n "${POSTHOUSE_INCREMENTAL:-}" ]; then
  # SwiftPM's debug configuration compiles file by file. The release configuration always compiles whole targets.
  scratch=$scratch/incremental
  configuration=debug
elif [ -n "${POSTHOUSE_SANITIZER:-}" ]; then
  scratch=$scratch/$POSTHOUSE_SANITIZER
elif [ -n "${POSTHOUSE_UNOPTIMISED:-}" ]; then
  scratch=$scratch/unoptimised
fi
# A test that packages the programs of its option --bin names their folder in POSTHOUSE_BUILT_IN.
bin=${POSTHOUSE_BUILT_IN:-$scratch/$configuration}
python=$repo/.venv/bin/python
[ -x "$python" ] || python=${POSTHOUSE_PYTHON:-$python}
# Also when setup has yet to put it there: a test that misses it then fails instead of being skipped.
export POSTHOUSE_TEST_PYTHON=$python
# As many tests at a time as cores: a time limit then counts a test's own time, not its wait for others.
SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH=$(nproc)
export SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH

if [ -t 1 ] && [ -z "${NO_COLOR:-}" ]; then
  bold=$'\e[1m' dim=$'\e[2m' green=$'\e[32m' red=$'\e[31m' plain=$'\e[0m'
else
  bold='' dim='' green='' red='' plain=''
fi

# swift_build ARGUMENT ...: the one release build that programs and tests share (docs/contributing/building.md).
swift_build() {
  local commit=${POSTHOUSE_COMMIT:-} flags=() allocator=()
  [ -n "${POSTHOUSE_DEBUG_INFO:-}" ] || flags+=(-debug-info-format none)
  # Without optimisation, the compiler would by default check each target a second time, to write its interface.
  [ -z "${POSTHOUSE_UNOPTIMISED:-}" ] || flags+=(-Xswiftc -Onone -Xswiftc -no-emit-module-separately-wmo)
  [ -z "${POSTHOUSE_SANITIZER:-}" ] || flags+=(--sanitize="$POSTHOUSE_SANITIZER")
  if [ $configuration = debug ]; then
    # These programs report no commit, because a new commit makes SwiftPM plan the whole build again.
    flags+=(--disable-index-store -Xswiftc -use-ld=lld)
  elif [ -z "$commit" ] && [ -e .git ] && commit=$(git rev-parse --short=7 HEAD 2>/dev/null); then
    git diff --quiet HEAD || commit+=+
  fi
  # jemalloc and huge pages save 12 to 19 % of the compiler's CPU time. The object files are the same, and do not link it.
  # The dynamic loader prints an error if the library is not installed.
  if [ -z "${LD_PRELOAD+set}" ] && [ -z "$(env LD_PRELOAD=libjemalloc.so.2 true 2>&1)" ]; then
    allocator=(LD_PRELOAD=libjemalloc.so.2)
    if [ -e /sys/kernel/mm/transparent_hugepage/enabled ]; then allocator+=('MALLOC_CONF=thp:always,metadata_thp:always'); fi
  fi
  env "${allocator[@]}" POSTHOUSE_COMMIT="$commit" swift build -c $configuration --scratch-path "$scratch" "${flags[@]}" "$@" \
    && copy_etcd
}

# Built nodes find the pinned etcd where installed nodes do, so the tests run the etcd that ships.
# It is a copy, because a cluster must not lose its etcd when the user's cache is cleared.
copy_etcd() {
  local pinned private=$scratch/$configuration/../lib/posthouse
  pinned=$(ops/package/etcd --cached 2>/dev/null) && [ -d "$scratch/$configuration" ] || return 0
  # NOTICE names the version, and is copied last.
  if cmp -s "$pinned/NOTICE" "$private/NOTICE"; then return 0; fi
  mkdir -p "$private" && install "$pinned/etcd" "$private" && cp "$pinned"/{LICENSE,NOTICE} "$private"
}

# run_step NAME COMMAND...: runs it with its output in a log; prints one line, and the log's end when
# it fails. Step lines say how long it took, and which parts did not run.
# Exit status 77: it cannot run here; its last line says why.
run_step() {
  local name=$1 began=$SECONDS status=0 log
  shift
  log=$(mktemp)
  printf '%s... ' "$name"
  "$@" >"$log" 2>&1 || status=$?
  if [ $status = 0 ]; then
    printf '%sok%s (%ss)\n' "$green" "$plain" "$((SECONDS - began))"
    grep -a 'NOT RUN' "$log" | sort -u | sed 's/^/  /' || true
    rm -f "$log"
    return 0
  elif [ $status = 77 ]; then
    printf '%sNOT RUN%s: %s\n' "$red" "$plain" "$(tail -n 1 "$log" | sed 's/^NOT RUN: //')"
    rm -f "$log"
    return 0
  fi
  printf '%sFAILED%s (%ss); whole log: %s\n' "$red" "$plain" "$((SECONDS - began))" "$log"
  tail -n "${STEP_LINES:-40}" "$log"
  return 1
}

# wait_with_progress PID LABEL [SECONDS]: says every 15 s, or SECONDS, that the work goes on.
# The PID is that of this script or of one of its jobs. Another process may have the PID of a job that has ended long ago.
wait_with_progress() {
  local pid=$1 label=$2 period=${3:-15} began=$SECONDS said=$SECONDS
  while kill -0 "$pid" 2>/dev/null && grep -qx "$pid" <<<"$$"$'\n'"$(jobs -pr)"; do
    sleep 0.2
    if [ $((SECONDS - said)) -ge "$period" ]; then
      said=$SECONDS
      printf '%s     %s: %ss so far%s\n' "$dim" "$label" "$((SECONDS - began))" "$plain"
    fi
  done
  wait "$pid"
}

# run_long_step NAME COMMAND...: the same as run_step, with a line of progress every minute.
run_long_step() {
  local said status=0 ticker
  wait_with_progress $$ "$1" 60 2>/dev/null &
  ticker=$!
  said=$(run_step "$@") || status=$?
  kill "$ticker"
  echo "$said"
  return $status
}
