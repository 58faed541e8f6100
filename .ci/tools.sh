# Installs the programs that the parts of .ci/run need. The functions run with "set -e".
# shellcheck shell=bash

PATH=$PATH:/usr/local/go/bin:/usr/sbin:$PWD/.cache/bin

# as_root COMMAND... never asks for a password.
as_root() { if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo -n "$@"; fi; }

# make_as_root ARGS... is "make" in a part that needs root. It gives the files that root made to the
# caller, so that later parts can change them and the workflow can upload them.
make_as_root() {
	local code=0
	as_root env "PATH=$PATH" "GOTEST_RAN=$GOTEST_RAN" GOTEST_STRICT=1 make "$@" || code=$?
	[ "$(id -u)" -eq 0 ] || as_root find . -xdev -user 0 -exec chown -h "$(id -u):$(id -g)" {} +
	return "$code"
}

can_install() { command -v apt-get >/dev/null && as_root true 2>/dev/null; }
installed() { [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null)" = installed ]; }

# need_packages PACKAGE...
need_packages() {
	local package
	for package; do
		! installed "$package" || continue
		can_install || { echo "$package is missing, and installing it needs apt-get and root" >&2; return 1; }
		as_root apt-get update -qq
		as_root env DEBIAN_FRONTEND=noninteractive apt-get install -yq --no-install-recommends "$package"
	done
}

# need PROGRAM:PACKAGE...
need() {
	local pair
	for pair; do command -v "${pair%%:*}" >/dev/null || need_packages "${pair#*:}"; done
}

# need_service PACKAGE stops the service that a new installation starts. The tests start their own servers.
need_service() {
	! installed "$1" || return 0
	need_packages "$1"
	as_root service "$1" stop || :
}

# need_machines provides what a test needs to run several machines in network namespaces.
need_machines() { need ip:iproute2 iptables:iptables cc:gcc; need_packages libc6-dev; }

need_postgres() { compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || need_service postgresql; }

# from_conda_forge NAME PACKAGE OTHER_WAY installs a package into .cache/NAME.
# OTHER_WAY tells a user who has no micromamba how to provide the program.
from_conda_forge() {
	command -v micromamba >/dev/null || { echo "$2 from conda-forge is missing: install micromamba, or $3" >&2; return 1; }
	micromamba create --yes --quiet --prefix "$PWD/.cache/$1" --override-channels --channel conda-forge "$2"
}

# Debian has only MariaDB, so MySQL comes from conda-forge.
need_mysql() {
	need mariadbd:mariadb-server-core mariadb:mariadb-client-core
	export KELPIE_TEST_MYSQLD=${KELPIE_TEST_MYSQLD:-$PWD/.cache/mysql/bin/mysqld}
	[ -x "$KELPIE_TEST_MYSQLD" ] || from_conda_forge mysql mysql-server "set KELPIE_TEST_MYSQLD"
}

# Debian has no oauth2-proxy.
need_oauth2_proxy() {
	PATH=$PATH:$PWD/.cache/oauth2-proxy/bin
	command -v oauth2-proxy >/dev/null || from_conda_forge oauth2-proxy oauth2-proxy "put oauth2-proxy on the PATH"
}

# Debian's Caddy is several years old, and later releases send other headers to a node.
need_current_caddy() {
	export KELPIE_TEST_CURRENT_CADDY=${KELPIE_TEST_CURRENT_CADDY:-$PWD/.cache/caddy/bin/caddy}
	[ -x "$KELPIE_TEST_CURRENT_CADDY" ] || from_conda_forge caddy 'caddy>=2.11' "set KELPIE_TEST_CURRENT_CADDY"
}

# unpack PROGRAM PACKAGE puts a program into .cache/bin, with the libraries that this machine lacks.
# Installing the package would start a service.
unpack() (
	! command -v "$1" >/dev/null || exit 0
	! can_install || as_root apt-get update -qq
	mkdir -p .cache/bin ".cache/unpacked/$1"
	cd ".cache/unpacked/$1" || exit
	apt-get install --simulate --no-install-recommends "$2" | awk '$1 == "Inst" && $2 ~ /^lib/ && $2 !~ /^libjs/ { print $2 }' |
		xargs apt-get -q -o APT::Sandbox::User= download "$2"
	for deb in *.deb; do dpkg -x "$deb" .; done
	program=$(compgen -G "$PWD/usr/*bin/$1")
	printf '#!/bin/sh\nLD_LIBRARY_PATH="%s" exec "%s" "$@"\n' "$PWD/usr/lib/$(gcc -print-multiarch)" "$program" >"../../bin/$1"
	chmod +x "../../bin/$1"
)

need_proxies() { for name in nginx caddy haproxy; do unpack "$name" "$name"; done; }

# Before Debian 13 it is a part of the package prometheus.
need_promtool() { if apt-cache show promtool &>/dev/null; then unpack promtool promtool; else unpack promtool prometheus; fi; }

# part_tools comes before all other parts.
part_tools() {
	need git:git make:make gcc:gcc shellcheck:shellcheck systemd-analyze:systemd python3:python3 php:php-cli \
		node:nodejs npm:npm curl:curl jq:jq redis-cli:redis-tools
	python3 -c 'import ensurepip' 2>/dev/null || need_packages python3-venv
	[ -e /usr/include/stdlib.h ] || need_packages libc6-dev # for the race detector
	sh .ci/go.sh
	KELPIE_TEST_BACKEND=process sh chaos/redistest/find.sh
	go version
	go mod download
}
