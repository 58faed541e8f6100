#!/bin/sh
# make bench-peers, bench-check and mover-check: finds or installs a redis-server, and
#
#   check DIR   checks the module in DIR: vet (macOS too), staticcheck, its tests
#   ARGS...     builds chaos/bench/peers and runs it
#
# PostgreSQL is used if it is there, and not installed. NO_INSTALL=1 installs
# nothing.
set -u
cd "$(dirname "$0")/.." || exit 1

found=$(KELPIE_TEST_BACKEND=process KELPIE_TEST_FOR="make bench-peers" sh chaos/redistest/find.sh) || exit 1
PATH=$(dirname "${found#process }"):$PATH
export PATH

# The outcome must not hang on the caller's settings.
for name in $(env | sed -n 's/^\(KELPIE_[A-Za-z0-9_]*\)=.*/\1/p'); do unset "$name"; done

if [ "${1:-}" = check ]; then
	staticcheck=$(sed -n 's/^STATICCHECK = //p' Makefile)
	export CGO_ENABLED=0 # as kelpie is built: much is compiled then
	cd "$2" && set -x && go vet ./... && GOOS=darwin GOARCH=arm64 go vet ./... &&
		go run "$staticcheck" -checks inherit,-ST1005 ./... && exec go test -p 1 ./...
	exit 1
fi
(cd chaos/bench && CGO_ENABLED=0 go build -o ../../bin/peers ./peers) || exit 1
exec bin/peers "$@"
