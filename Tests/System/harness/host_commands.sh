#!/bin/bash
# The stand-ins for a machine's own commands on the hosts of hosts.py. The name of the link selects the command.
set -euo pipefail
own="${SITE:?runs only on a host of the tests}/hosts/$(hostname)"

unsupported() {
  echo "the tests have no stand-in for: ${0##*/} $*" >&2
  exit 2
}

service_pid() { cat /run/posthoused.pid 2>/dev/null; }
is_active() { [ -e "/proc/$(service_pid || echo none)/task" ]; }
unit_line() { sed -n "s/^$1=[-+]*//p" /etc/systemd/system/posthoused.service; }

# As with Type=exec, a start does not wait for the node. A node that exits stays down, so that the test notices.
start() {
  if is_active; then return; fi
  install -d -m 700 -o posthouse -g posthouse /var/lib/posthouse
  install -d -m 750 -o posthouse -g posthouse /run/posthouse /var/log/posthouse
  sh -c "$(unit_line ExecStartPre)" || true
  umask "$(unit_line UMask)"
  env -i -C / PATH="$PATH" INVOCATION_ID=1 setsid setpriv --reuid posthouse --regid posthouse --init-groups \
    sh -c "exec $(unit_line ExecStart | sed 's|^/usr/bin/||')" </dev/null >>"$own/journal" 2>&1 &
  echo $! >/run/posthoused.pid
  while is_active && ! grep -qsx posthoused "/proc/$!/comm"; do sleep 0.05; done
}

stop() {
  if is_active; then
    kill "$(service_pid)"
    timeout "$(unit_line TimeoutStopSec)" tail -s 0.1 --pid "$(service_pid)" -f /dev/null
  fi
  rm -rf /run/posthouse /run/posthoused.pid
}

systemctl() {
  local words=" $* "
  case $words in
    *" start "* | *" enable --now "*) start ;;
    *" stop "* | *" disable --now "*) stop ;;
    *" restart "*)
      stop
      start
      ;;
    *" show "*" LoadState "*) if [ -e /etc/systemd/system/posthoused.service ]; then echo loaded; fi ;;
    *" show "*" ActiveState "*) if is_active; then echo active; else echo failed; fi ;;
    *" reload "*) kill -HUP "$(service_pid)" ;;
    *" is-active "* | *" status "*) is_active || exit 3 ;;
    *" LoadState "*) if [ -e /etc/systemd/system/posthoused.service ]; then echo loaded; fi ;;
    *" ActiveState "*) if is_active; then echo active; else echo failed; fi ;;
    *" enable "*) touch /run/posthoused.enabled ;;
    *" reset-failed "*) ;;
    *) unsupported "$@" ;;
  esac
}

holder() {
  local name=${1#root@}
  cat "$SITE/hosts/${name%%.*}/holder"
}

case ${0##*/} in
  systemctl) systemctl "$@" ;;
  journalctl) cat "$own/journal" ;;
  sudoedit) sh -c "$EDITOR \"\$1\"" sh "$1" ;;
  sudo)
    if [ "$1" = -u ]; then exec setpriv --reuid "$2" --regid "$2" --init-groups "${@:3}"; fi
    exec "$@"
    ;;
  apt)
    [[ $* == "install ./posthouse_"*.deb ]] || unsupported "$@"
    ln -sfn "$SITE/programs/current" /run/programs
    systemctl restart posthoused
    ;;
  ssh)
    target=$(holder "$1")
    exec nsenter --target "$target" --net --mount --uts env -C "$HOME" bash -c "${*:2}"
    ;;
  scp)
    paths=()
    for word; do
      case $word in
        *:/*) word="/proc/$(holder "${word%%:*}")/root${word#*:}" ;;
        *:*) word="/proc/$(holder "${word%%:*}")/root$HOME/${word#*:}" ;;
      esac
      paths+=("$word")
    done
    cp "${paths[@]}"
    ;;
esac
