#!/bin/sh
# Builds the program of "make dev" and "make demo". It is quick to build, runs slower than
# bin/kelpie, and lacks SQLite and the export of traces.
set -eu
cd "$(dirname "$0")/.."
. .ci/quick.sh
export CGO_ENABLED=0
quick_flags

[ -x .cache/quick/kelpie ] || echo "Compiling Kelpie: the first time takes about two minutes." >&2
quick_compile -tags demo ./cmd/kelpie >&2
GOGC=400 go build -tags demo '-ldflags=-s -w' -o .cache/quick/kelpie ./cmd/kelpie
