#!/bin/sh
# Fetches Redis 8.0 and Valkey 8.1 of Debian trixie and unpacks them, with the
# libraries they need, into .cache/engines: beside the system, which keeps its
# own packages, its own libc and apt's own state. Prints one folder a line, each
# with a redis-server in it. Needs apt-get, on Debian or a derivative, but no root.
set -eu
cd "$(dirname "$0")/.."

all=$PWD/.cache/engines
root=$all/root
apt=$all/apt
keyring=/usr/share/keyrings/debian-archive-keyring.gpg
packages="redis-server redis-tools valkey-server valkey-tools
libatomic1 libc6 libcap2 libgcc-s1 libhiredis1.1.0 libjemalloc2 liblua5.1-0 liblz4-1 liblzf1
liblzma5 libssl3t64 libstdc++6 libsystemd0 libzstd1 lua-bitop lua-cjson zlib1g"

fail() { echo ".ci/engines.sh: $*" >&2; exit 1; }

# aptly ARGS...: apt-get with lists, cache and state of its own.
aptly() {
	apt-get -q -o Dir::Etc::sourcelist="$apt/sources.list" -o Dir::Etc::sourceparts=- -o Dir::State="$apt" \
		-o Dir::State::status="$apt/status" -o Dir::Cache="$apt/cache" -o APT::Sandbox::User= "$@" >&2
}

# fetch_keyring unpacks Debian's keys from the system's own signed archive. Ubuntu does
# not install them.
fetch_keyring() {
	(cd "$apt" && apt-get -q -o APT::Sandbox::User= download debian-archive-keyring && dpkg-deb -x ./*.deb keys) >&2 &&
		keyring=$apt/keys$keyring
}

fetch() {
	command -v apt-get >/dev/null && command -v dpkg-deb >/dev/null || fail "apt-get and dpkg-deb are needed"
	rm -rf "$all"
	mkdir -p "$apt/lists/partial" "$apt/cache/archives/partial" "$apt/debs" "$root"
	[ -e "$keyring" ] || fetch_keyring || fail "$keyring is missing: apt-get install debian-archive-keyring"
	: >"$apt/status"
	echo "deb [signed-by=$keyring] http://deb.debian.org/debian trixie main" >"$apt/sources.list"
	aptly update
	# shellcheck disable=SC2086 # a list of words
	(cd "$apt/debs" && aptly download $packages)
	for deb in "$apt"/debs/*.deb; do dpkg-deb -x "$deb" "$root"; done
	rm -rf "$apt"
}

# wrap NAME FOLDER: a redis-server that is NAME, started by its own loader.
wrap() {
	loader=$(find "$root/usr" -name 'ld-linux-*.so.*' | head -n 1)
	[ -x "$loader" ] && [ -x "$root/usr/bin/$1" ] || fail "the packages hold no $1, or no loader for it"
	mkdir -p "$all/$2"
	printf '#!/bin/sh\nexec "%s" --library-path "%s" --argv0 %s "%s" "$@"\n' \
		"$loader" "$(dirname "$loader")" "$1" "$root/usr/bin/$1" >"$all/$2/redis-server"
	chmod +x "$all/$2/redis-server"
	"$all/$2/redis-server" --version >&2 || fail "$1 does not start"
	echo "$all/$2"
}

[ -x "$all/redis-8/redis-server" ] && [ -x "$all/valkey-8/redis-server" ] || fetch
wrap redis-server redis-8
wrap valkey-server valkey-8
