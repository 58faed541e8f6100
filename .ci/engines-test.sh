#!/bin/sh
# make test-engines: the script suite on Redis 8.0 and Valkey 8.1, and a short chaos
# run on each. That one mostly waits, so the suite of the next engine runs beside it.
# "redis-8" or "valkey-8" names one of them. Other arguments are servers, by path or as
# images for Docker: the suite alone runs on them, as in "sh .ci/engines-test.sh redis:6.2.7".
set -u
cd "$(dirname "$0")/.." || exit 1
run='' log='' # the chaos run that is under way
trap '[ -z "$run" ] || kill "$run"' EXIT

finish() {
	[ -n "$run" ] || return 0
	wait "$run"
	code=$?
	run=''
	cat "$log"
	return "$code"
}

# Whether the tests notice a line that is missing does not hang on the engine.
skip='^TestAMissing|/^miniredis$|//^miniredis$'

only=
for server; do
	case $server in redis-8 | valkey-8) only=$server && continue ;; esac
	echo "On $server:"
	case $server in
	/*) KELPIE_TEST_BACKEND=process KELPIE_TEST_REDIS=$server ;;
	*) KELPIE_TEST_BACKEND=container KELPIE_TEST_IMAGE=$server ;;
	esac
	export KELPIE_TEST_BACKEND KELPIE_TEST_REDIS KELPIE_TEST_IMAGE
	sh .ci/test.sh -skip "$skip" ./queue ./internal/store ./sweeper ./lock || exit
done
[ $# -eq 0 ] || [ -n "$only" ] || exit 0
engines=$(sh .ci/engines.sh) || exit 1

for dir in $engines; do
	name=$(basename "$dir")
	[ "${only:-$name}" = "$name" ] || continue
	echo "On $name:"
	KELPIE_TEST_BACKEND=process KELPIE_TEST_REDIS=$dir/redis-server \
		sh .ci/test.sh -p 2 -skip "$skip" ./queue ./internal/store ./sweeper ./lock || exit
	# Only from Redis 7.2 on does WAIT ignore the writes of other connections.
	PATH=$dir:$PATH sh .ci/test.sh -run WritesNothing ./internal/redis/sentinel || exit
	finish || exit
	report=.cache/chaos/smoke-$name log=.cache/chaos/smoke-$name.log
	rm -rf "$report" && mkdir -p .cache/chaos || exit
	PATH=$dir:$PATH sh .ci/chaos.sh smoke --seed "${KELPIE_TEST_SEED:-1}" --report "$report" >"$log" 2>&1 &
	run=$!
done
finish
