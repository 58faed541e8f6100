#!/bin/sh
# Tests the dashboard in Chromium, with the accessibility rules of axe-core, which npm
# fetches once. The screenshots go to KELPIE_TEST_PICTURES (default .cache/pictures).
# Arguments go to "go test".
set -eu
cd "$(dirname "$0")/.."

need() {
	command -v "$1" >/dev/null || {
		echo ".ci/browser.sh: $1 is not on the PATH; on Debian: apt-get install $1" >&2
		exit 1
	}
}

need chromium
version=4.14.1
folder=$PWD/.cache/axe-core-$version
: "${KELPIE_TEST_AXE:=$folder/package/axe.min.js}" "${KELPIE_TEST_PICTURES:=$PWD/.cache/pictures}"
if [ ! -f "$KELPIE_TEST_AXE" ]; then
	need npm
	mkdir -p "$folder"
	(cd "$folder" && npm pack --loglevel error "axe-core@$version" && tar -xzf "axe-core-$version.tgz" package/axe.min.js) >&2
fi
export KELPIE_TEST_AXE KELPIE_TEST_PICTURES
exec sh .ci/test.sh "$@" ./test/browser
