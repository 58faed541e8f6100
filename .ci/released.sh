#!/bin/sh
# Gives tests a release: the last one, which .ci/release names, or that of COMMIT.
#
#   source DIR [COMMIT]  unpacks its source into DIR
#   binary [COMMIT]      prints the path of its kelpie, which it builds once
set -eu
cd "$(dirname "$0")/.."

fail() { echo "released: $*" >&2; exit 1; }

# unpack DIR COMMIT
unpack() {
	git cat-file -e "$2:go.mod" 2>/dev/null || fail "commit $2 is missing here: git fetch --unshallow"
	mkdir -p "$1"
	git archive "$2" | tar -x -C "$1"
}

case ${1:-} in
source) unpack "$2" "${3:-$(cat .ci/release)}" ;;
binary)
	commit=${2:-$(cat .ci/release)}
	binary=$PWD/.cache/kelpie-$commit
	if [ ! -x "$binary" ]; then
		dir=$(mktemp -d)
		trap 'rm -rf "$dir"' EXIT
		unpack "$dir" "$commit"
		CGO_ENABLED=0 go build -C "$dir" -o "$binary" ./cmd/kelpie
	fi
	echo "$binary" ;;
*) fail "what to do: source DIR [COMMIT], or binary [COMMIT]" ;;
esac
