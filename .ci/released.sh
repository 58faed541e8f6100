#!/bin/sh
# Gives tests the last release, which .ci/release names.
#
#   source DIR  unpacks its source into DIR
#   binary      prints the path of its kelpie, which it builds once
set -eu
cd "$(dirname "$0")/.."

fail() { echo "released: $*" >&2; exit 1; }

commit=$(cat .ci/release)

# unpack DIR
unpack() {
	git cat-file -e "$commit:go.mod" 2>/dev/null || fail "commit $commit is missing here: git fetch --unshallow"
	mkdir -p "$1"
	git archive "$commit" | tar -x -C "$1"
}

case ${1:-} in
source) unpack "$2" ;;
binary)
	binary=$PWD/.cache/kelpie-$commit
	if [ ! -x "$binary" ]; then
		dir=$(mktemp -d)
		trap 'rm -rf "$dir"' EXIT
		unpack "$dir"
		CGO_ENABLED=0 go build -C "$dir" -o "$binary" ./cmd/kelpie
	fi
	echo "$binary" ;;
*) fail "what to do: source DIR, or binary" ;;
esac
