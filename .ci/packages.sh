#!/bin/sh
# make packages: a .deb, a .rpm, a tarball and the server for pip and npm for each
# platform, and their checksums. Two builds of a commit are the same to the byte.
#
#   build [--only "deb amd64"] [--version V] [--to DIR]
#   version
#
# --only builds what has all these words, of those in the list below. "here" stands
# for the platform of this machine: --only "server here". The version
# is the number in internal/basics/release, with a suffix unless the commit has its tag.
# Packages that an earlier build left in DIR (default dist) go.
set -eu
cd "$(dirname "$0")/.."

all="deb linux amd64
deb linux arm64
rpm linux amd64
rpm linux arm64
tar linux amd64
tar linux arm64
tar darwin arm64
server linux amd64
server linux arm64
server darwin amd64
server darwin arm64"
nfpm=v2.48.0

# The outcome must not hang on the caller's settings.
for name in $(env | sed -n 's/^\(KELPIE_[A-Za-z0-9_]*\)=.*/\1/p'); do unset "$name"; done
export LC_ALL=C

fail() { echo "packages: $*" >&2; exit 1; }

# from_git prints a version. In the order in which they sort: 1.2.3-dev+git20261217.090137.1a2b3c4
# before the tag, 1.2.3 at the tag, and 1.2.3+git20261218.101500.5d6e7f8 after it.
from_git() {
	git rev-parse -q --verify HEAD >/dev/null 2>&1 || fail "there is no git history here: name the version, --version 1.2.3"
	number=$(sed -n 's/^const Major, Minor, Patch = //p' internal/basics/release/release.go | sed 's/, /./g')
	tag=$(git describe --tags --abbrev=0 --match "v$number" --match "v$number-*" 2>/dev/null) || tag=v$number-dev
	changed=$(git status --porcelain | sed -n '1s/.*/.modified/p')
	if [ -z "$changed" ] && [ "$(git rev-parse -q --verify "$tag^{commit}")" = "$(git rev-parse HEAD)" ]; then
		echo "${tag#v}"
		return
	fi
	at=$(TZ=UTC git log -1 --format=%cd --date=format-local:%Y%m%d.%H%M%S)
	echo "${tag#v}+git$at.$(git rev-parse HEAD | cut -c 1-7)$changed"
}

# binary OS ARCH prints the path of a kelpie, built if it is not there yet.
binary() {
	out=$stage/bin/$1-$2/kelpie
	[ -x "$out" ] || GOOS=$1 GOARCH=$2 CGO_ENABLED=0 go build -trimpath -buildvcs=auto -ldflags "-s -w -X main.version=$version" -o "$out" ./cmd/kelpie >&2
	echo "$out"
}

# common stages what .deb, .rpm and tarballs share; the kelpie of this machine writes most of it.
common() {
	kelpie=$(binary "$(go env GOHOSTOS)" "$(go env GOHOSTARCH)")
	mkdir -p "$stage/man" "$stage/completion"
	"$kelpie" man "$stage/man"
	"$kelpie" completion bash >"$stage/completion/kelpie.bash"
	"$kelpie" completion zsh >"$stage/completion/_kelpie"
	"$kelpie" completion fish >"$stage/completion/kelpie.fish"
	"$kelpie" config example >"$stage/kelpie.yaml"
	cp -R deploy docs internal/machine CHANGELOG.md LICENSE README.md "$stage"
	sed -f deploy/package/acl-template.sed deploy/users.acl >"$stage/users.acl"
	sed -f deploy/package/acl-template.sed internal/machine/sentinel.acl >"$stage/sentinel.acl"
	sh .ci/documents.sh "$stage/doc"
	{
		echo "Format: https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/"
		printf '\nFiles: *\n%s\nLicense: MIT\n' "$(sed -n 's/^Copyright (c) /Copyright: /p' LICENSE)"
		sed '1,/^Copyright/d; 1,/^$/{/^$/d;}; s/^$/./; s/^/ /' LICENSE
	} >"$stage/copyright"
	changed_at=$(date -u -R -d "@$SOURCE_DATE_EPOCH" 2>/dev/null || date -u -R -r "$SOURCE_DATE_EPOCH") # GNU, or macOS
	printf 'kelpie (%s) unstable; urgency=medium\n\n  * CHANGELOG.md says what has changed.\n\n -- %s  %s\n' \
		"$version" "$(sed -n 's/^maintainer: //p' deploy/package/nfpm.yaml)" "$changed_at" >"$stage/changelog"
	gzip -9n "$stage/changelog" "$stage/man"/*
}

# packer fetches and builds nfpm once. It is no part of our go.mod.
packer() {
	packer=$PWD/.cache/nfpm-$nfpm
	[ -x "$packer/nfpm" ] || GOFLAGS='' GOOS='' GOARCH='' CGO_ENABLED=0 GOBIN=$packer go install "github.com/goreleaser/nfpm/v2/cmd/nfpm@$nfpm"
}

# pack FORMAT OS ARCH makes one package in $to. For a server it only builds the binary.
pack() {
	kelpie=$(binary "$2" "$3")
	notices=${kelpie%/*}/NOTICES
	[ -e "$notices" ] || sh .ci/notices.sh "$kelpie" >"$notices"
	if [ "$1" = server ]; then
		echo "$2-$3" >>"$stage/servers"
		return
	fi
	if [ "$1" = tar ]; then
		name=kelpie-$version-$2-$3
		mkdir "$stage/$name"
		(cd "$stage" && cp -R "$kelpie" "$notices" man completion kelpie.yaml deploy docs CHANGELOG.md LICENSE README.md "$name" && rm -r "$name/deploy/package" &&
			tar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner --mode=u+rw,go+r,go-w --format=ustar -cf "$name.tar" "$name")
		gzip -9n <"$stage/$name.tar" >"$to/$name.tar.gz"
		echo "$name.tar.gz" >>"$stage/made"
		return
	fi
	packer
	cp "$kelpie" "$notices" "$stage"
	(cd "$stage" && ARCH=$3 VERSION=$version "$packer/nfpm" package --config deploy/package/nfpm.yaml --packager "$1" --target "$to") >"$stage/log" 2>&1 || { cat "$stage/log" >&2; exit 1; }
	sed -n "s,^created package: $to/*,,p" "$stage/log" >>"$stage/made"
}

build() {
	only='' version='' to=dist
	while [ $# -gt 0 ]; do
		[ $# -gt 1 ] || fail "$1: unknown, or its value is missing"
		case $1 in
		--only) only=$2 ;;
		--version) version=${2#v} ;;
		--to) to=$2 ;;
		*) fail "$1: unknown" ;;
		esac
		shift 2
	done
	[ -n "$version" ] || version=$(from_git)
	echo "$version" | grep -Eq '^[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.-]+)?$' || fail "version $version: must be like 1.2.3, 1.2.3-rc1 or 1.2.3+build5"
	wanted=$all
	for word in $(echo "$only" | sed "s/here/$(go env GOHOSTOS) $(go env GOHOSTARCH)/"); do wanted=$(echo "$wanted" | grep -w -e "$word") || fail "--only $only: must be words of one of these lines:
$all"; done
	! echo "$wanted" | grep -q '^tar ' || tar --version 2>/dev/null | grep -q GNU ||
		fail 'the tarballs need GNU tar: build on Linux, or choose other packages, as in --only "deb amd64"'
	SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date -r go.mod +%s)}
	export SOURCE_DATE_EPOCH

	mkdir -p "$to" .cache
	to=$(cd "$to" && pwd)
	stage=$(mktemp -d "$PWD/.cache/packages.XXXXXX")
	trap 'rm -rf "$stage"' EXIT
	[ ! -e "$to/SHA256SUMS" ] || (cd "$to" && sed 's/^[0-9a-f]*  //' SHA256SUMS | xargs rm -f SHA256SUMS)
	umask 022
	! echo "$wanted" | grep -qv '^server ' || common
	echo "$wanted" | while read -r line; do
		# shellcheck disable=SC2086 # three words
		pack $line
	done
	# shellcheck disable=SC2046 # a list of words
	[ ! -e "$stage/servers" ] || GOOS='' GOARCH='' CGO_ENABLED=0 go run ./deploy/package/wrap \
		-binaries "$stage/bin" -version "$version" -time "$SOURCE_DATE_EPOCH" -to "$to" $(cat "$stage/servers") >>"$stage/made"
	sum=$(command -v sha256sum || echo shasum -a 256)
	# shellcheck disable=SC2086 # a command with arguments
	(cd "$to" && sort "$stage/made" | xargs $sum >SHA256SUMS && cat SHA256SUMS)
}

sh .ci/go.sh
case ${1:-} in
build) shift; build "$@" ;;
version) from_git ;;
*) fail "what to do: build [--only \"deb amd64\"] [--version V] [--to DIR], or version" ;;
esac
