#!/bin/sh
# Brings the certificates in /stored up to date, and writes them as two Secrets to /out/secrets.yaml.
#   usage: certificates.sh RELEASE own|shared [OPTION of `posthouse tls cluster` ...]
#     shared   the CA is that of several regions, and is never created here
set -eu
release=$1
if [ "$2" = shared ] && [ ! -e /stored/ca/ca.pem ]; then
  echo "regions must share one CA: store its ca.pem and ca.key in the Secret $release-ca" >&2
  exit 1
fi
shift 2
umask 077
cd "$(mktemp -d -p /out)"
for part in ca nodes; do
  mkdir $part
  for file in "/stored/$part"/*; do
    [ ! -e "$file" ] || cat "$file" >"$part/${file##*/}"
  done
done
posthouse tls cluster --dir ca --out nodes "$@"
# The CA is stored first: certificates without it could not be renewed.
for part in ca nodes; do
  printf -- '---\napiVersion: v1\nkind: Secret\nmetadata:\n  name: %s\ndata:\n' "$release-$part"
  for file in "$part"/*; do
    printf '  %s: %s\n' "${file##*/}" "$(base64 -w0 "$file")"
  done
done >/out/secrets.yaml
