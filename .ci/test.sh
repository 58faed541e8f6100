#!/bin/sh
# Runs tests with a Redis of their own.
#
#   .ci/test.sh quick [FLAGS]  make test: the tests that .ci/quick.sh selects
#   .ci/test.sh ARGS...        go test ARGS...
#
#   RACE=1        with the race detector; RACE=auto: if it works here
#   NO_INSTALL=1  installs nothing
#   KELPIE_TEST_LONG=1  full sizes: Redis away for a minute, two million jobs
#   KELPIE_TEST_QUICK=0  "quick" also runs the short tests that it leaves to the gate
set -u
cd "$(dirname "$0")/.." || exit 1

# The tests' outcome must not hang on the caller's settings.
for name in $(env | sed -nE 's/^((KELPIE_|OTEL_|TRACEPARENT)[A-Za-z0-9_]*)=.*/\1/p'); do
	case $name in KELPIE_TEST_*) ;; *) unset "$name" ;; esac
done
export KELPIE_CONFIG=off # nor on the configuration of a node here

# What the command that repeats a failed test must set.
settings=$(env | sed -nE "s/^(KELPIE_TEST_[A-Z0-9_]*|RAPID_SEED|RACE|GOTEST_STRICT)=(.+)/\1='\2' /p" | sort | tr -d '\n')

PATH=$PATH:$PWD/.cache/bin # what .ci/run has unpacked
found=$(sh chaos/redistest/find.sh) || exit 1
KELPIE_TEST_BACKEND=${found%% *}
export KELPIE_TEST_BACKEND
case $found in
"process "*)
	KELPIE_TEST_REDIS=${found#process }
	PATH=$(dirname "$KELPIE_TEST_REDIS"):$PATH # kelpie finds it there
	export KELPIE_TEST_REDIS PATH
	KELPIE_TEST_REDIS_VERSION=$("$KELPIE_TEST_REDIS" --version)
	tags=nocontainer ;;
container)
	KELPIE_TEST_REDIS_VERSION="${KELPIE_TEST_IMAGE:-redis:7-alpine}, in a container"
	tags= ;;
esac
export KELPIE_TEST_REDIS_VERSION # so that Go keeps no result from another Redis
echo "Redis: $KELPIE_TEST_REDIS_VERSION"

# runtime/cgo is what the race detector needs a C compiler for; on macOS, where
# it needs none, the package still tells whether there is one.
race=
if [ "${RACE:-0}" = 0 ]; then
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
export RAPID_SEED="${RAPID_SEED:-${KELPIE_TEST_SEED:-1}}"

. .ci/quick.sh
quick='' module=''
case ${1:-} in
quick) shift && set -- -short -p 3 "$@" && quick=yes ;;
-C) module=$2 && shift 2 ;;
esac

# Go keeps the results of short tests. Slow ones may build or start programs whose source they
# do not import, and Go would not notice a change there.
case " $* " in
*" -short "*)
	mode=-short
	export KELPIE_TEST_SEEDS="${KELPIE_TEST_SEEDS:-30}"
	[ -n "$race" ] || quick_flags ;;
*) mode=-count=1 ;;
esac

# shellcheck disable=SC2086 # a list of words
if [ -n "$quick" ]; then
	export KELPIE_TEST_QUICK="${KELPIE_TEST_QUICK:-1}"
	packages=$(quick_packages) || exit 1
	echo "Compiling the tests: the first time takes a few minutes."
	quick_compile -test $race -tags "$tags" $packages
	echo "Running the quick tests: about two minutes, or less for unchanged packages."
	set -- "$@" $packages
fi

# By default one package runs at a time, since their nodes have time-outs. make lint runs vet.
set -- $race -tags "$tags" -vet=off -p 1 -timeout 15m $mode "$@"
case " $* " in *" -bench"* | *" -fuzz"* | *" -list"* | *" -c "*) exec go test -C "${module:-.}" "$@" ;; esac

gotest=$PWD/.cache/bin/gotest
CGO_ENABLED=0 go build -o "$gotest" ./tools/gotest || exit 1
package='{package}'
[ -z "$module" ] || package=./...
repeat="${settings}sh .ci/test.sh ${module:+-C $module }$mode -run {test} $package"
export GOTEST_REPEAT="${GOTEST_REPEAT:-$repeat}"
cd "${module:-.}" && exec "$gotest" "$@"
