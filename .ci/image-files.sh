#!/bin/sh
# image-files.sh DIR: adds the other files of the image to a folder that has the binary kelpie.
set -eu
mkdir -p "$1/etc/ssl/certs" "$1/state"
cp /etc/ssl/certs/ca-certificates.crt "$1/etc/ssl/certs"
echo 'kelpie:x:65532:65532:Kelpie:/var/lib/kelpie:/sbin/nologin' >"$1/etc/passwd"
echo 'kelpie:x:65532:' >"$1/etc/group"
sh "$(dirname "$0")/notices.sh" "$1/kelpie" >"$1/etc/NOTICES"
chmod -R a+rX "$1"
