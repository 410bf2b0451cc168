#!/bin/sh
# Resizes the nodes of one release. The cluster's other nodes, such as those of other regions, stay as they are.
#   usage: resize.sh PREFIX [ARGUMENT of `posthouse cluster resize` ...]
set -eu
prefix=$1
shift
case $(posthouse cluster resize --help) in
  *--prefix*) exec posthouse cluster resize --prefix "$prefix" "$@" ;;
esac
# Before an upgrade, the pod may still run version 0.2.0.
nodes=$(posthouse node ls --output name)
if echo "$nodes" | grep -Evx "${prefix}[0-9]+" >&2; then
  echo "this pod's version would drain these nodes of other releases: upgrade its image first, with --no-hooks" >&2
  exit 1
fi
exec posthouse cluster resize "$@"
