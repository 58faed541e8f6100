#!/bin/sh
# notices.sh BINARY: prints the licenses and notices of all that is linked into a binary of this tree.
set -eu
export LC_ALL=C

# section TITLE SOURCE FOLDER DEPTH
section() {
	files=$(cd "$3" && find . -maxdepth "$4" -type f ! -path '*/testdata/*' ! -name '*.go' | grep -iE '/(licen[cs]e|copying|notice|patents)[^/]*$' | sort)
	[ -n "$files" ] || { echo "notices: $1 has no license file in $3" >&2; exit 1; }
	printf '\n\n======== %s\nSource code: %s\n' "$1" "$2"
	echo "$files" | while read -r file; do
		printf '\n-------- %s\n\n' "${file#./}"
		cat "$3/$file"
	done
}

modules=$(go version -m "$1" | awk '$1 == "dep" { print $2 }')
[ -n "$modules" ] || { echo "notices: $1 names no modules" >&2; exit 1; }
cd "$(dirname "$0")/.."
# shellcheck disable=SC2086 # a list of words
folders=$(go list -m -f '{{.Path}}@{{.Version}} {{.Dir}}' $modules)

echo "The program kelpie contains the following libraries, unchanged. Each has its own license."
# Some distributions remove Go's license from GOROOT. The modules golang.org/x have the same text.
section "Go and its standard library" https://go.dev/dl "$(go list -m -f '{{.Dir}}' golang.org/x/sys)" 1
echo "$folders" | while read -r module folder; do
	section "$module" "go mod download $module" "$folder" 9
done
