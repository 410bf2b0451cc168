# Downloads Debian packages of any suite and architecture, and leaves this machine's apt alone; sourced, not run.
# shellcheck shell=bash
keyring=/usr/share/keyrings/debian-archive-keyring.gpg

# foreign_apt_get FOLDER SUITE ARCHITECTURE ARGUMENT ...: downloads into the folder, as for a machine that has no packages.
foreign_apt_get() {
  local state=$1 options
  mkdir -p "$state/lists/partial" "$state/partial"
  echo "deb [signed-by=$keyring] http://deb.debian.org/debian $2 main" >"$state/sources.list"
  options=(-qq -o "Dir::State=$state" -o Dir::State::status=/dev/null -o "Dir::Cache=$state" -o "Dir::Cache::Archives=$state"
    -o "Dir::Etc::SourceList=$state/sources.list" -o Dir::Etc::SourceParts=/dev/null -o APT::Sandbox::User=root
    -o "APT::Architecture=$3" -o "APT::Architectures=$3" -o Acquire::Languages=none)
  apt-get "${options[@]}" update --error-on=any
  env -C "$state" apt-get "${options[@]}" --download-only --no-install-recommends "${@:4}"
}
