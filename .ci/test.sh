#!/bin/sh
# Runs tests with a Redis of their own.
#
#   .ci/test.sh quick [FLAGS]  make test: the tests that .ci/quick.sh selects
#   .ci/test.sh                make test-all: all tests
#   .ci/test.sh ARGS...        go test ARGS...
#
#   RACE=1        insists on the race detector; else it is on where it works, except for quick
#   RACE=0        is without it
#   NO_INSTALL=1  installs nothing
#   KELPIE_TEST_LONG=1  full sizes: Redis away for a minute, two million jobs
set -u
cd "$(dirname "$0")/.." || exit 1

# The tests' outcome must not hang on the caller's settings.
for name in $(env | sed -nE 's/^((KELPIE_|OTEL_|TRACEPARENT)[A-Za-z0-9_]*)=.*/\1/p'); do
	case $name in KELPIE_TEST_*) ;; *) unset "$name" ;; esac
done
export KELPIE_CONFIG=off # nor on the configuration of a node here

found=$(sh chaos/redistest/find.sh) || exit 1
KELPIE_TEST_BACKEND=${found%% *}
export KELPIE_TEST_BACKEND
case $found in
"process "*)
	KELPIE_TEST_REDIS=${found#process }
	PATH=$(dirname "$KELPIE_TEST_REDIS"):$PATH # kelpie finds it there
	export KELPIE_TEST_REDIS PATH
	echo "Redis: $("$KELPIE_TEST_REDIS" --version)" ;;
container)
	echo "Redis: ${KELPIE_TEST_IMAGE:-redis:7-alpine}, in a container" ;;
esac

[ "${1:-}" != quick ] || : "${RACE:=0}"

# runtime/cgo is what the race detector needs a C compiler for; on macOS, where
# it needs none, the package still tells whether there is one.
race=
if [ "${RACE:-}" = 0 ]; then
	:
elif why=$(go build -race runtime/cgo 2>&1); then
	race=-race
elif [ "${RACE:-}" = 1 ]; then
	echo "make test: RACE=1, but the race detector does not work here: $(echo "$why" | tail -n 1)" >&2
	exit 1
else
	echo "Without the race detector, which needs a C compiler: $(echo "$why" | tail -n 1)"
fi

# Without it cgo is not needed, and what kelpie is built of is compiled already.
[ -n "$race" ] || export CGO_ENABLED=0

# A program under the race detector sleeps a second at its end, and the tests of
# the command line run hundreds.
export GORACE="${GORACE:-} atexit_sleep_ms=0"

# The seeds are fixed, so that each run tests the same cases.
export RAPID_SEED="${RAPID_SEED:-1}"

# -count=1 turns off the cache of results, which does not notice another Redis.
if [ "${1:-}" = quick ]; then
	shift
	. .ci/quick.sh
	export KELPIE_TEST_SEEDS="${KELPIE_TEST_SEEDS:-30}"
	packages=$(quick_packages) || exit 1
	# shellcheck disable=SC2086 # a list of words
	{
		echo "Compiling the tests: the first time takes a few minutes."
		quick_compile -test "$@" $packages
		echo "Running the quick tests: about two minutes. make test-all runs all tests."
		quick_go test $race -vet=off -timeout 15m -short -count=1 -p 3 -skip "$(slow_pattern)" "$@" $packages
	}
	exit
fi

# By default one package runs at a time, since their nodes have time-outs. That would also
# compile on one core, so all packages are compiled before.
if [ $# -eq 0 ]; then
	set -- ./...
	go build $race ./... || exit 1
fi
exec go test $race -vet=off -p 1 -timeout 15m "$@" # make lint vets
