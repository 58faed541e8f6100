#!/usr/bin/env bash
# make test-packages: builds the packages of this machine's architecture twice and
# compares them with each other, the .deb with the .rpm, the wheel and the npm package,
# and the .deb with Debian's rules; then installs, upgrades, removes and purges the .deb on a bare Debian.
set -euo pipefail
cd "$(dirname "$0")/.."
source .ci/engine.sh

arch=$(go env GOHOSTARCH)
packages=$own/packages
rm -rf "$packages"
mkdir -p "$packages"

# twice builds here, and from a copy elsewhere, for another user in another country.
twice() {
	quietly build sh .ci/packages.sh build --only "linux $arch" --to "$packages/new"
	local copy=$packages/elsewhere
	mkdir -p "$copy/.cache"
	tar -c --exclude=./.cache --exclude=./bin --exclude=./dist . | tar -x -C "$copy"
	cp -R .cache/nfpm-* "$copy/.cache"
	(umask 077 && cd "$copy" && TZ=Pacific/Auckland LC_ALL=C quietly rebuild sh .ci/packages.sh build --only "linux $arch" --to "$packages/again")
	diff "$packages/new/SHA256SUMS" "$packages/again/SHA256SUMS" >&2 || fail "two builds differ"
	rm -rf "$copy" "$packages/again"
}

# versions looks at what commits and tags are called, and how that sorts.
versions() {
	local repository=$packages/repository first next last
	mkdir -p "$repository/.ci" "$repository/internal/basics/release"
	number() { echo "const Major, Minor, Patch = $1" >"$repository/internal/basics/release/release.go"; }
	number "1, 2, 3"
	cp .ci/packages.sh .ci/go.sh "$repository/.ci"
	git_in() { git -C "$repository" -c user.name=t -c user.email=t@example.org "$@"; }
	git_in init -q && git_in add . && git_in commit -qm one
	version() { sh "$repository/.ci/packages.sh" version | tr - '~'; } # as nfpm writes it
	first=$(version)
	git_in tag v1.2.3
	[ "$(version)" = 1.2.3 ] || fail "the tag v1.2.3 is not the version 1.2.3"
	git_in commit -q --allow-empty -m two
	next=$(version)
	number "1, 3, 0" && git_in commit -qam three
	last=$(version)
	set -- 0.0.0+git29991231 1.2.2 "$first" 1.2.3 "$next" 1.2.4 "$last" 1.3.0~rc1 1.3.0 # releases before 1.5 built 0.0.0
	while [ $# -gt 1 ]; do
		dpkg --compare-versions "$1" lt "$2" || fail "$1 does not sort before $2"
		shift
	done
	rm -rf "$repository"
}

# alike compares what the .deb and the .rpm install: modes, owners, paths. Only
# zsh looks for completions in another folder on RPM distributions.
alike() {
	dpkg-deb -c "$deb" | awk '{ sub(/^\./, "", $6); print $1, $2, $6 }' | grep -v '^d' | sort -k 3 >"$packages/deb.list"
	rpm -qp --queryformat '[%{FILEMODES:perms} %{FILEUSERNAME}/%{FILEGROUPNAME} %{FILENAMES}\n]' "$rpm" |
		sed 's,zsh/site-functions,zsh/vendor-completions,' | grep -v '^d' | sort -k 3 >"$packages/rpm.list"
	diff "$packages/deb.list" "$packages/rpm.list" >&2 || fail "the .deb and the .rpm hold different files"
}

# wrapped compares the binaries in the wheel and in the npm package with that of the .deb.
# The part first-job of .ci/run installs them.
wrapped() {
	local unpacked=$packages/unpacked
	dpkg-deb -x "$deb" "$unpacked"
	unzip -p "$packages"/new/kelpie_server-*.whl '*.data/scripts/kelpie' | cmp - "$unpacked/usr/bin/kelpie" || fail "the wheel has another binary"
	tar -xzOf "$packages"/new/kelpiehq-server-linux-*.tgz package/kelpie | cmp - "$unpacked/usr/bin/kelpie" || fail "the npm package has another binary"
	rm -rf "$unpacked"
}

# rules asks lintian. What is meant to be so:
#   statically-linked-binary          it runs wherever the kernel does
#   maintainer-script-calls-systemctl debhelper's way would start the node
#   non-standard-file-perm            the configuration may hold a password
rules() {
	quietly lintian lintian --profile debian --allow-root --fail-on error,warning \
		--suppress-tags statically-linked-binary,maintainer-script-calls-systemctl,non-standard-file-perm "$deb"
}

# next repacks the .deb as a later version that has another configuration.
next() {
	dpkg-deb -R "$deb" "$packages/next"
	sed -i 's/^Version: .*/&+next/' "$packages/next/DEBIAN/control"
	echo "# of the next version" >>"$packages/next/etc/kelpie/kelpie.yaml"
	dpkg-deb -b -Znone "$packages/next" "$packages/next.deb" >/dev/null
	rm -rf "$packages/next"
}

life() {
	docker run --rm --network none --volume "$packages:/packages:ro" "$machine" sh -euxc '
		dpkg --install /packages/new/*.deb
		dpkg --install /packages/new/*.deb
		[ "$(kelpie version --json | cut -d\" -f4)" = "$1" ]
		[ "$(stat -c "%U:%G %a" /etc/kelpie/kelpie.yaml)" = "root:kelpie 640" ]
		install -d -o kelpie -m 700 /var/lib/kelpie && touch /var/lib/kelpie/lock

		: the API is off, and the last release knows all settings in force
		[ ! -s /etc/kelpie/tokens ]
		[ "$(grep -o "^[a-z_]*:" /etc/kelpie/kelpie.yaml | sort | tr -d "\n")" = http:state_dir: ]
		[ "$(stat -c "%U:%G %a" /etc/kelpie/tokens)" = "root:kelpie 640" ]
		kelpie token new --name shop --role enqueue --queue mail --file /etc/kelpie/tokens

		: an upgrade keeps what was changed
		echo "workers: 7" >>/etc/kelpie/kelpie.yaml
		dpkg --force-confold --install /packages/next.deb
		grep "^workers: 7" /etc/kelpie/kelpie.yaml
		[ "$(stat -c "%U:%G %a" /etc/kelpie/kelpie.yaml)" = "root:kelpie 640" ]
		grep "^shop " /etc/kelpie/tokens

		: removal keeps configuration and state
		dpkg --remove kelpie
		[ ! -e /usr/bin/kelpie ] && [ -e /var/lib/kelpie/lock ] && grep "^workers: 7" /etc/kelpie/kelpie.yaml

		: purge does not, and the next one begins anew
		dpkg --purge kelpie
		[ ! -e /var/lib/kelpie ] && [ ! -e /etc/kelpie ]
		dpkg --install /packages/next.deb
	' - "$(dpkg-deb -f "$deb" Version | tr '~' -)"
}

tools dpkg-deb:dpkg rpm:rpm lintian:lintian unzip:unzip
sh .ci/go.sh
versions
say "versions sort"
twice
deb=$(echo "$packages"/new/*.deb) rpm=$(echo "$packages"/new/*.rpm)
say "two builds are the same"
alike
say "the .deb and the .rpm hold the same files"
wrapped
say "the wheel and the npm package hold the same binary"
rules
say "lintian is content"
engine
machine=$(machine)
next
quietly life life
say "installed, upgraded, removed, purged"
