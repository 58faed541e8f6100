# For scripts whose tests need Docker; bash reads it with "source", at the top of
# the repository. Nothing is pulled: images are made of Debian's packages.
# shellcheck shell=bash

own=$PWD/.cache/deploy
mkdir -p "$own"

fail() { echo "$(basename "$0" .sh): $*" >&2; exit 1; }
say() { printf '%4ds  %s\n' "$SECONDS" "$*"; }

# at_end COMMAND: what was begun last ends first.
endings=()
at_end() { endings=("$1" "${endings[@]}"); }
end() { local ending; for ending in "${endings[@]}"; do eval "$ending" || :; done; }
trap end EXIT
trap 'exit 143' INT TERM HUP

# quietly LOG COMMAND...: tells the end of the log if the command fails.
quietly() {
	local log=$own/$1.log
	"${@:2}" >"$log" 2>&1 || { tail -n 15 "$log" >&2; return 1; }
}

# tools PROGRAM:PACKAGE...: installs those that are missing.
tools() {
	local missing=() pair
	for pair in "$@"; do command -v "${pair%%:*}" >/dev/null || missing+=("${pair#*:}"); done
	[ "${#missing[@]}" -gt 0 ] || return 0
	[ "$(id -u)" -eq 0 ] && command -v apt-get >/dev/null || fail "missing here: ${missing[*]}"
	quietly apt apt-get update -q || exit 1
	DEBIAN_FRONTEND=noninteractive quietly apt apt-get install -yq --no-install-recommends "${missing[@]}" || exit 1
}

# engine starts Docker where none answers. It ends with the script. Its images are in the
# user's cache, so that other checkouts need not make them again.
engine() {
	tools docker:docker.io
	! docker info >/dev/null 2>&1 || return 0
	[ "$(id -u)" -eq 0 ] || fail "no Docker engine answers, and only root can start one"
	tools dockerd:docker.io iptables:iptables
	setsid dockerd --data-root "${XDG_CACHE_HOME:-$HOME/.cache}/kelpie-docker" --pidfile "$own/dockerd.pid" >"$own/dockerd.log" 2>&1 &
	at_end "kill $! 2>/dev/null; wait" # its own file tells the number only later
	for _ in $(seq 100); do
		! docker info >/dev/null 2>&1 || return 0
		sleep 0.2
	done
	tail -n 5 "$own/dockerd.log" >&2
	fail "dockerd does not start"
}

# builder prints a client that can leave out stages which nobody needs: one with
# BuildKit, inside (up to 22) or as the plugin buildx.
builder() {
	local client
	for client in $(type -ap docker); do
		if "$client" buildx version >/dev/null 2>&1 || [ "$("$client" version --format '{{.Client.Version}}' | cut -d. -f1)" -lt 23 ]; then
			echo "$client"
			return
		fi
	done
	fail "docker build needs the plugin buildx here"
}

# image TAG KELPIE ARCH puts a binary into an image, by the last stage of the Dockerfile.
image() {
	local files=$own/image
	rm -rf "$files"
	mkdir "$files"
	cp "$2" "$files/kelpie"
	sh .ci/image-files.sh "$files"
	DOCKER_BUILDKIT=1 quietly image "$(builder)" build --platform "linux/$3" --build-arg FILES=given --tag "$1" --file Dockerfile "$files"
}

# keep_archive ROOT lets apt-get install Redis there without a network.
keep_archive() (
	mkdir "$1/srv/debs" && cd "$1/srv/debs" || exit
	for package in redis-server redis-tools; do
		cp "$1/var/cache/apt/archives/${package}_"*.deb $package.deb
		dpkg-deb --field $package.deb
		printf 'Filename: ./%s\nSize: %s\nSHA256: %.64s\n\n' $package.deb "$(stat -c %s $package.deb)" "$(sha256sum $package.deb)"
	done >Packages
	echo 'deb [trusted=yes] file:/srv/debs ./' >"$1/etc/apt/sources.list"
)

# machine [PACKAGE] prints the name of an image: a Debian with systemd, SSH, a Redis and a
# Prometheus, all of them off. It is made once. KELPIE_TEST_DEBIAN names the release.
machine() {
	local packages=systemd,systemd-sysv,dbus,openssh-server,redis-server,prometheus,sudo,python3,curl,procps,iproute2,ca-certificates${1:+,$1}
	local name release=${KELPIE_TEST_DEBIAN:-bookworm}
	name=kelpie-test/$release:$(echo "$packages and an archive" | cksum | cut -d' ' -f1)
	if ! docker image inspect "$name" >/dev/null 2>&1; then
		tools debootstrap:debootstrap
		rm -rf "$own/root"
		quietly debootstrap debootstrap --variant=minbase --include="$packages" "$release" "$own/root" || return
		chroot "$own/root" systemctl disable redis-server prometheus ssh >/dev/null 2>&1
		mkdir -p "$own/root/var/log/journal"
		keep_archive "$own/root"
		rm -rf "$own/root/var/cache/apt/archives"/*.deb "$own/root/var/lib/apt/lists"/*
		tar -C "$own/root" --one-file-system -c . | docker import - "$name" >/dev/null # a busy /proc stays mounted there
		rm -rf "$own/root"
	fi
	echo "$name"
}
