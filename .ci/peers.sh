#!/bin/sh
# make bench-peers: finds or installs a redis-server, builds test/bench/peers and runs it.
# If the first argument is "network", it runs test/bench/network instead. Without arguments it runs both.
#
# PostgreSQL, NATS and RabbitMQ are used if they are there, and not installed. NO_INSTALL=1 installs
# nothing.
set -u
cd "$(dirname "$0")/.." || exit 1

found=$(KELPIE_TEST_BACKEND=process KELPIE_TEST_FOR="make bench-peers" sh chaos/redistest/find.sh) || exit 1
PATH=$(dirname "${found#process }"):$PATH
export PATH

# The outcome must not hang on the caller's settings.
for name in $(env | sed -n 's/^\(KELPIE_[A-Za-z0-9_]*\)=.*/\1/p'); do unset "$name"; done

build() { (cd test/bench && CGO_ENABLED=0 go build -o "../../bin/$1" "./$1") || exit 1; }

if [ $# -eq 0 ]; then
	build peers
	bin/peers || exit
	set -- network
fi
program=peers
if [ "$1" = network ]; then
	program=network
	shift
fi
build "$program"
exec "bin/$program" "$@"
