# The steps of a restart and of an upgrade.
# shellcheck shell=sh

check_config() { kelpie config check "$@"; }

# drain UNIT CONFIG NODE. A node that has never joined has no jobs.
drain() {
	export KELPIE_CONFIG="$2"
	systemctl --quiet is-active "$1" || return 0
	if ! kelpie health >/dev/null 2>&1; then
		nodes=$(kelpie nodes --json) || return
		echo "$nodes" | grep -Fq "\"name\":\"$3\"" || return 0
	fi
	kelpie nodes drain "$3" --wait --timeout auto --json >/dev/null || { [ $? = 66 ] && ! kelpie health >/dev/null 2>&1; }
}

# resume CONFIG NODE
resume() { KELPIE_CONFIG=$1 kelpie nodes resume "$2"; }

restart_units() { [ $# = 0 ] || systemctl restart "$@"; }

# restart_machine stops Redis last, so that all three Sentinels can elect its successor.
restart_machine() {
	systemctl restart kelpie-sentinel
	systemctl try-restart kelpie-keeper || : # it may be masked
	systemctl restart kelpie-redis
}

await_reserve() { "$KELPIE_REDIS_SCRIPT" wait 60; }

# restart_silent_redis gives the new program to a Redis that does not get beyond its start.
restart_silent_redis() {
	[ ! -e "$ETC/admin.password" ] || timeout 10 "$KELPIE_REDIS_SCRIPT" cli info server || systemctl restart kelpie-redis
}

# await_node UNIT CONFIG NODE
await_node() {
	KELPIE_CONFIG=$2 kelpie nodes "$3" --wait-for 1 --timeout 2m >/dev/null || fail "\"journalctl -u $1\" there shows why"
}

# sample UNIT prints the time, the crashes of a unit, and the nodes.
sample() {
	echo "$(date +%s) $(systemctl show --property NRestarts "$1" 2>/dev/null | sed 's/.*=//')"
	kelpie nodes --json 2>/dev/null || :
}
