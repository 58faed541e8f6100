#!/usr/bin/env bash
# Builds all files of a release into an empty dist/: the packages, the clients, the images and
# SHA256SUMS. The commit must have the tag of its number, and no file may be changed.
set -euo pipefail
cd "$(dirname "$0")/.."
source .ci/engine.sh

version=$(sh .ci/packages.sh version)
[[ $version =~ ^[0-9]+\.[0-9]+\.[0-9]+$ && ${GITHUB_REF_NAME:-v$version} = "v$version" ]] ||
	fail "this source builds $version. A release needs the tag of the number in internal/basics/release, and no changed file"
grep -qxF "## ${version%.0}" CHANGELOG.md || fail "CHANGELOG.md has no section ${version%.0}"

engine
rm -rf dist
quietly packages sh .ci/packages.sh build
quietly clients sh .ci/clients.sh build
for arch in amd64 arm64; do
	name=kelpie-$version-linux-$arch
	tar -xzf "dist/$name.tar.gz" -C "$own" --strip-components 1 "$name/kelpie"
	image "kelpie:$version-$arch" "$own/kelpie" $arch
	docker save "kelpie:$version-$arch" | gzip -n >"dist/kelpie-image-$version-linux-$arch.tar.gz"
	quietly image docker rmi "kelpie:$version-$arch"
done
cd dist
sha256sum kelpie* | tee SHA256SUMS
