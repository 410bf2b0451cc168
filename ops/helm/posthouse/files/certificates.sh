#!/bin/sh
# Brings the certificates in /stored up to date, and writes them as two Secrets to /out/secrets.yaml.
#   usage: certificates.sh CLUSTER [OPTION of `posthouse tls cluster` ...]
set -eu
cluster=$1
shift
umask 077
cd "$(mktemp -d -p /out)"
for part in ca nodes; do
  mkdir $part
  for file in "/stored/$part"/*; do
    [ ! -e "$file" ] || cat "$file" >"$part/${file##*/}"
  done
done
posthouse tls cluster --dir ca --out nodes --name "$cluster" "$@"
# The CA is stored first: certificates without it could not be renewed.
for part in ca nodes; do
  printf -- '---\napiVersion: v1\nkind: Secret\nmetadata:\n  name: %s\ndata:\n' "$cluster-$part"
  for file in "$part"/*; do
    printf '  %s: %s\n' "${file##*/}" "$(base64 -w0 "$file")"
  done
done >/out/secrets.yaml
