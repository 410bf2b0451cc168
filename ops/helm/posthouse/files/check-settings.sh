#!/bin/sh
# Fails if this image's node would not read the new configuration: an unknown key, or a value of the wrong kind.
# Rules between settings are not judged, as they also depend on the pod's variables.
#   usage: check-settings.sh CONFIGURATION
set -eu
cd /shell
printf '%s\n' "$1" >settings.toml
# The command lists the keys only if it has read the file.
posthouse config show --config settings.toml --output name >keys 2>errors || [ -s keys ] || {
  cat errors >&2
  echo "no node was drained: correct the chart's value \"settings\"" >&2
  exit 1
}
