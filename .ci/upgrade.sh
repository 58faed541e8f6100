#!/usr/bin/env bash
# make test-upgrade: replaces nodes of the last release by nodes of this tree, one
# by one and under load, rolls them back once, and kills nodes of both in the middle
# of jobs. Redis has the users and the nodes have the configuration of that
# release. Each job must complete once, no key of groups may stay, and no node may
# refuse to start. A flow must outlast a rollback of all nodes and a new upgrade. Old
# nodes must run edited and moved jobs, and finish an interrupted move. Then
# a chaos run tests unique jobs, schedules and groups beside nodes of that release.
#
#   .ci/upgrade.sh --sentinels    Redis has two replicas and three Sentinels; without the chaos run
set -euo pipefail
cd "$(dirname "$0")/.."

sentinels=
case $* in
--sentinels) sentinels=yes ;;
?*) echo "upgrade: the only argument is --sentinels" >&2 && exit 2 ;;
esac
release=$(cat .ci/release) # the commit that users run
redis=$(KELPIE_TEST_BACKEND=process KELPIE_TEST_FOR="make test-upgrade" sh chaos/redistest/find.sh)
redis=${redis#process }

dir=$(mktemp -d)
declare -A pid version
fail() { echo "upgrade: $*" >&2; tail -n 5 "$dir"/*.log >&2 || :; exit 1; }
say() { printf '%4ds  %s\n' "$SECONDS" "$*"; }
end() {
	kill -9 "${pid[@]}" "${servers[@]}" 2>/dev/null || :
	wait 2>/dev/null || :
	rm -rf "$dir"
}
servers=()
trap end EXIT

export CGO_ENABLED=0
old=$(sh .ci/released.sh binary)
ln -s "$old" "$dir/old"
go build -o "$dir/new" ./cmd/kelpie
say "built $release and this tree"

# await WHAT COMMAND...: waits up to a minute until the command succeeds.
await() {
	for _ in $(seq 600); do
		if "${@:2}"; then return; fi
		sleep 0.1
	done
	fail "$1 did not happen"
}

# serve NAME ARGS...: starts a server on a free port, and sets $port. Its own log shows that it has got the port.
serve() {
	port=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
	mkdir "$dir/$1"
	"$redis" "${@:2}" --bind 127.0.0.1 --port "$port" --dir "$dir/$1" >"$dir/$1.log" &
	servers+=($!)
	await "the start of $1" grep -qsE 'Ready to accept|Sentinel ID' "$dir/$1.log"
}

# add_sentinels gives the master at $port two replicas and three Sentinels.
add_sentinels() {
	local master=$port addresses=
	for n in 1 2; do
		serve "replica$n" "${settings[@]}" --replicaof 127.0.0.1 "$master" --masteruser admin --masterauth admin
		await "the copy on replica $n" grep -q 'sync: Finished with success' "$dir/replica$n.log"
	done
	for n in 1 2 3; do
		printf 'sentinel %s\n' "monitor jobs 127.0.0.1 $master 2" "auth-user jobs admin" "auth-pass jobs admin" >"$dir/sentinel$n.conf"
		serve "sentinel$n" "$dir/sentinel$n.conf" --sentinel
		addresses+=,127.0.0.1:$port
	done
	KELPIE_REDIS="redis+sentinel://kelpie:secret@${addresses#,}/jobs"
}

# Redis with the users of the release.
git show "$release:deploy/users.acl" | sed 's/o[nf]* >ANOTHER-PASSWORD/on >admin/; s/o[nf]* >PASSWORD/on >secret/' >"$dir/users.acl"
settings=(--aclfile "$dir/users.acl" --appendonly yes --repl-diskless-sync-delay 0)
serve redis "${settings[@]}" --unixsocket "$dir/redis.sock"
export KELPIE_REDIS="unix://kelpie:secret@$dir/redis.sock"
[ -z "$sentinels" ] || add_sentinels

# Each run of a job writes its id at its end.
cat >"$dir/handler" <<-'END'
	#!/bin/sh
	sleep 0.3
	echo "$KELPIE_JOB_ID" >>"$1"
END
# The steps of a flow: scan adds 20 jobs to resize, and publish reads their results.
cat >"$dir/step" <<-'END'
	#!/bin/sh
	case $(cat) in
	'"scan"') seq 20 | sed 's/.*/{"step":"resize","payload":&}/' >"$KELPIE_ADD" ;;
	'"publish"') cp "$KELPIE_INPUTS" "$1/inputs" && echo "$KELPIE_JOB_META" >"$1/meta" ;;
	*) echo '"resized"' >"$KELPIE_RESULT" ;;
	esac
	echo "$KELPIE_JOB_ID" >>"$1/steps"
END
chmod +x "$dir/handler" "$dir/step"
for name in a b c; do
	cat >"$dir/$name.yaml" <<-END
		redis: $KELPIE_REDIS
		name: $name
		queues: {mail: 3, web: 1, images: 1}
		workers: 8
		gossip: 127.0.0.1:0
		state_dir: $dir/state-$name
		command: {work: [$dir/handler, $dir/done], step: [$dir/step, $dir]}
	END
done

# start NAME VERSION
start() {
	version[$1]=$2
	"$dir/$2" node --config "$dir/$1.yaml" 2>>"$dir/$1.log" &
	pid[$1]=$!
}

# all waits until the three nodes take jobs and one of them sweeps.
all() { "$dir/new" nodes --wait-for 3 --timeout 60s >/dev/null || fail "three nodes do not come together"; }

# replace NAME VERSION: as systemd does it.
replace() {
	local code=0
	kill -TERM "${pid[$1]}"
	wait "${pid[$1]}" || code=$?
	[ "$code" -eq 0 ] || fail "node $1 (${version[$1]}) ended with $code"
	start "$1" "$2"
	all
	say "node $1 is $2"
}

# strike NAME: kill -9 in the middle of jobs, and a start again.
strike() {
	local code=0 before
	before=$(wc -l <"$dir/done")
	until [ "$(wc -l <"$dir/done")" -gt "$before" ]; do sleep 0.05; done # jobs run
	kill -0 "${pid[$1]}" || { wait "${pid[$1]}" || code=$?; fail "node $1 (${version[$1]}) had ended with $code"; }
	kill -9 "${pid[$1]}"
	wait "${pid[$1]}" 2>/dev/null || :
	start "$1" "${version[$1]}"
	all
	say "killed node $1 (${version[$1]}), and it is back"
}

# sweeper prints the name of the node that sweeps.
sweeper() { "$dir/new" sweeper --json | sed -n 's/.*"node": *"\([^"]*\)".*/\1/p' | head -n 1; }

# ask COMMAND... prints the number with which Redis answers.
ask() {
	python3 - "$dir/redis.sock" "$@" <<-'END'
		import socket, sys
		s = socket.socket(socket.AF_UNIX)
		s.connect(sys.argv[1])
		s.sendall(f"AUTH kelpie secret\r\n{' '.join(sys.argv[2:])}\r\n".encode())
		replies = s.makefile()
		replies.readline()
		print(int(replies.readline().lstrip(":")))
	END
}

# group_keys prints how many keys of groups exist.
group_keys() { ask EXISTS kelpie:\{{mail,web}\}:{groups,turns,timers,slots}; }

# completed prints how many completions the queues have counted.
completed() {
	"$dir/new" queues --json | grep -o '"totals": *{[^}]*' | sed 's/.*"completed": *//; s/,.*//' | awk '{ n += $1 } END { print n }'
}

has_group_keys() { [ "$(group_keys)" -gt 0 ]; }

# load enqueues jobs until the file "stop" is there, by the commands of both versions. Each job
# has a group, and some have an order. Those of this tree have metadata.
load() {
	local n=0 with=old group
	while [ ! -e "$dir/stop" ]; do
		for queue in mail web mail; do
			for _ in $(seq 10); do
				n=$((n + 1))
				if [ $((n % 10)) -eq 0 ]; then
					group='"group":"account:'$((n % 7))'","order":"strict",'
				else
					group='"group":"tenant:'$((n % 7))'",'
				fi
				if [ "$with" = new ]; then group+='"meta":{"n":"'$n' c r1 gx"},'; fi
				printf '{"kind":"work","queue":"%s",%s"payload":%d,"delay":"%dms","max_attempts":10}\n' "$queue" "$group" "$n" $((n % 3 * 400))
			done
		done | "$dir/$with" enqueue --file - >>"$dir/accepted" 2>>"$dir/enqueue.log"
		[ "$with" = old ] && with=new || with=old
		sleep 0.2
	done
}

jobs_wait() { "$dir/new" queues "$1" --json | grep -q '"waiting": *'"$2"'\b'; }
steps_ran() { [ "$(wc -l <"$dir/steps")" -ge "$1" ]; }

# roll_back_a_flow lets new nodes run the first step of a flow, old ones the second, and new ones the last.
roll_back_a_flow() {
	for queue in images web; do "$dir/new" queues pause "$queue" >/dev/null; done
	"$dir/new" flows start --id album --file - >/dev/null <<-'END'
		{"step":"scan","kind":"step","queue":"mail","payload":"scan","adds_to":["resize"]}
		{"step":"resize","kind":"step","queue":"images","batch":true,"after":["scan"]}
		{"step":"publish","kind":"step","queue":"web","payload":"publish","inputs":["resize"],"meta":{"album":"a 1"}}
	END
	await "the start of step resize" jobs_wait images 20
	for name in a b c; do replace "$name" old; done
	jobs_wait images 20 || fail "step resize did not wait for the rollback"
	"$dir/old" queues resume images >/dev/null
	await "step resize on old nodes" steps_ran 21
	await "the start of step publish by an old sweeper" jobs_wait web 1
	for name in a b c; do replace "$name" new; done
	"$dir/new" queues resume web >/dev/null
	"$dir/new" flows wait album --timeout 60s >/dev/null || fail "the flow does not complete: $("$dir/new" flows show album)"
	[ "$(wc -l <"$dir/steps") $(sort -u "$dir/steps" | wc -l)" = "22 22" ] || fail "the 22 jobs of the flow did not run once each"
	[ "$(grep -c resized "$dir/inputs")" -eq 20 ] || fail "the last step did not get 20 results: $(head -n 3 "$dir/inputs")"
	grep -qxF '{"album":"a 1"}' "$dir/meta" || fail "the last step has lost its metadata: $(cat "$dir/meta")"
	say "a flow has outlasted a rollback and a new upgrade"
}

# enqueue_many N QUEUE KIND prints the ids.
enqueue_many() { seq "$1" | sed 's/.*/{"queue":"'"$2"'","kind":"'"$3"'","payload":&}/' | "$dir/old" enqueue --file - 2>>"$dir/enqueue.log"; }
have_run() { ! grep -qvxFf "$dir/done" "$1"; }
has_field() { [ "$(ask HEXISTS "kelpie:{$1}:meta" "$2")" -eq 1 ]; }

# interrupt_a_move leaves five jobs between two queues: a key of the wrong type makes the second step fail.
interrupt_a_move() {
	enqueue_many 5 mial work >"$dir/moved"
	ask SADD 'kelpie:{web}:relayed' obstacle >/dev/null
	if "$dir/new" jobs edit --queue mial --all --set-queue web --yes >/dev/null 2>&1; then fail "the move was not interrupted"; fi
	ask DEL 'kelpie:{web}:relayed' >/dev/null
	has_field mial transfers || fail "no move is unfinished"
}

# finish_the_move leaves that to the sweeper of the old nodes.
finish_the_move() {
	await "the runs of moved jobs on old nodes" have_run "$dir/moved"
	say "nodes of $release have finished an interrupted move, and run its jobs"
}

# rename_jobs edits the last jobs of a backlog that old nodes have passed over. Only a bookmark leads to them.
#
# Nodes pass over jobs without a handler only in a backlog of more than 1,000, and postpone them otherwise. So the
# queue is paused until the whole backlog is there.
rename_jobs() {
	"$dir/old" queues pause images >/dev/null
	enqueue_many 1200 images renamed | tail -n 5 >"$dir/edited"
	enqueue_many 1 images work >"$dir/behind"
	"$dir/old" queues resume images >/dev/null
	await "the run of a job behind an unknown kind" have_run "$dir/behind"
	await "the bookmark of the old nodes" has_field images '"passed 19"'
	"$dir/new" jobs edit --queue images --file "$dir/edited" --set-kind work --yes >/dev/null
	await "the runs of edited jobs on old nodes" have_run "$dir/edited"
	"$dir/new" jobs remove --queue images --kind renamed --force --yes >/dev/null
	say "nodes of $release have run edited jobs that they had passed over"
}

touch "$dir/done"
interrupt_a_move
for name in a b c; do start "$name" old; done
all
finish_the_move
rename_jobs
cat "$dir"/{moved,behind,edited} >"$dir/accepted"
load &
loading=$!
say "three nodes of $release take jobs"

replace a new
"$dir/new" top --json >"$dir/top"
if grep '"old:' "$dir/top"; then fail "nodes of $release count as too old"; fi
strike a
strike b
replace b new
replace b old # the rollback
replace a old
await "the sorting of jobs into groups" has_group_keys
strike "$(sweeper)"
replace a new
replace b new
replace c new
strike "$(sweeper)"

touch "$dir/stop"
wait "$loading" || fail "an enqueue failed"
sort -u "$dir/accepted" >"$dir/want"
for _ in $(seq 600); do
	sort -u "$dir/done" >"$dir/got"
	lost=$(comm -23 "$dir/want" "$dir/got" | wc -l)
	[ "$lost" -gt 0 ] || break
	sleep 0.1
done
dead=$("$dir/new" dead list | wc -l)
say "accepted $(wc -l <"$dir/want"), lost $lost, dead $dead, run twice $(($(wc -l <"$dir/done") - $(wc -l <"$dir/got")))"
for name in a b c; do kill -0 "${pid[$name]}" || fail "node $name has ended"; done
[ "$lost" -eq 0 ] || fail "lost: $(comm -23 "$dir/want" "$dir/got" | head -n 3)"
for _ in $(seq 200); do
	left=$(group_keys)
	[ "$left" -gt 0 ] || break
	sleep 0.1
done
[ "$left" -eq 0 ] || fail "$left keys of groups are left"
[ "$(completed)" -eq "$(wc -l <"$dir/want")" ] || fail "the queues count $(completed) completions"
say "each job completed once, and no key of groups is left"
roll_back_a_flow
"$dir/new" doctor --config off >"$dir/doctor" 2>&1 || { cat "$dir/doctor" >&2; fail "kelpie doctor finds faults"; }

# The chaos run starts its own nodes and its own Redis.
[ -z "$sentinels" ] || exit 0
kill -TERM "${pid[@]}"
wait "${pid[@]}" || :
pid=()
unset KELPIE_REDIS
PATH=$(dirname "$redis"):$PATH "$dir/new" chaos run --scenario upgrade --old-kelpie "$old" --report "$dir/chaos" >"$dir/verdict" 2>&1 ||
	{ cat "$dir/verdict" >&2; fail "the chaos run beside nodes of $release does not pass"; }
say "unique jobs, schedules and groups beside nodes of $release: nothing lost, nothing doubled"
