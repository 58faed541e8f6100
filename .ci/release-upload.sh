#!/usr/bin/env bash
# Uploads the files of release-build.sh. With DRY_RUN=1 it prints the uploads instead.
#
#   registries    tells the workflow which registries the owner has set up
#   github        makes the release, with the notes and all files of dist/
#   image         pushes the images of both architectures under one tag, to PUBLISH_IMAGE
#   wheels NAME   puts the wheels of one project into .cache/wheels, which the workflow uploads
#   npm           publishes the packages that npm does not have yet
set -euo pipefail
cd "$(dirname "$0")/.."
source .ci/engine.sh

tag=$(git describe --tags --exact-match --match 'v[0-9]*') || fail "check out the tag of a release"
version=${tag#v}

upload() { if [ -n "${DRY_RUN:-}" ]; then echo "would run: $*"; else "$@"; fi; }

# registry NAME VARIABLE PATTERN: it is set up if the variable matches the pattern.
registry() {
	if [[ ${!2:-} =~ ^$3$ ]]; then
		echo "$1=true" >>"${GITHUB_OUTPUT:-/dev/stdout}"
	else
		echo "::notice::Skipped $1: the variable $2 is not set as RELEASING.md says."
	fi
}

registries() {
	registry image PUBLISH_IMAGE '.+/.+'
	registry pypi PUBLISH_PYPI true
	registry npm PUBLISH_NPM true
}

# notes prints this release's section of the changelog, with links that lead to the manual of this tag.
notes() {
	local folder=https://github.com/kelpiehq/kelpie/blob/$tag
	awk -v release="${version%.0}" '$1 == "##" { inside = $2 "" == release; next } inside' CHANGELOG.md |
		sed -E "s,]\\(([^):#]+[)#]),]($folder/\\1,g"
}

github() {
	notes >"$own/notes.md"
	upload gh release create "$tag" --verify-tag --title "Kelpie $version" --notes-file "$own/notes.md" dist/*
}

# There is no tag "latest": it would let a cluster skip a release, which nodes do not support.
push_image() {
	local name=${PUBLISH_IMAGE:?}:$version arch
	engine
	for arch in amd64 arm64; do
		docker load --quiet --input "dist/kelpie-image-$version-linux-$arch.tar.gz"
		docker tag "kelpie:$version-$arch" "$name-$arch"
		at_end "docker rmi 'kelpie:$version-$arch' '$name-$arch' >/dev/null"
		upload docker push "$name-$arch"
	done
	upload docker manifest create --amend "$name" "$name-amd64" "$name-arm64"
	upload docker manifest push --purge "$name"
}

wheels() {
	rm -rf .cache/wheels
	mkdir .cache/wheels
	cp -v "dist/${1//-/_}-$version"-*.whl .cache/wheels
}

# A package comes after those that it depends on.
publish_npm() {
	local file name
	for file in dist/kelpiehq-server-*-*-"$version".tgz dist/kelpiehq-{server,client}-"$version".tgz; do
		name=$(tar -xzOf "$file" package/package.json | jq -r .name)
		if [ -z "${DRY_RUN:-}" ] && [ -n "$(npm view "$name@$version" version 2>/dev/null)" ]; then
			echo "$name@$version is already published"
		else
			upload npm publish --access public "./$file"
		fi
	done
}

(cd dist && sha256sum --check --quiet SHA256SUMS)
case ${1:-} in
registries) registries ;;
github) github ;;
image) push_image ;;
wheels) wheels "${2:?name the project}" ;;
npm) publish_npm ;;
*) fail "what to do: registries, github, image, wheels NAME or npm" ;;
esac
