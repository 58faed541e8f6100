# The steps of a restart and of an upgrade.
# shellcheck shell=sh

check_config() { kelpie config check "$1"; }

# drain UNIT CONFIG NODE. A node that has never joined has no jobs.
drain() {
	export KELPIE_CONFIG="$2"
	systemctl --quiet is-active "$1" || return 0
	if ! kelpie health >/dev/null 2>&1; then
		nodes=$(kelpie nodes --json) || return
		echo "$nodes" | node_names | grep -Fqx "$3" || return 0
	fi
	kelpie nodes drain "$3" --wait --timeout auto --json >/dev/null || { [ $? = 66 ] && ! kelpie health >/dev/null 2>&1; }
}

# resume CONFIG NODE
resume() { KELPIE_CONFIG=$1 kelpie nodes resume "$2"; }

# upgrade leaves a note until the nodes have shown that they work.
upgrade() {
	touch "$STATE/unproven"
	install_kelpie
}

# restart_nodes UNIT...
restart_nodes() {
	mkdir -p "$STATE"
	touch "$STATE/unproven"
	[ $# = 0 ] || systemctl restart "$@"
}

end_upgrade() { rm -f "$STATE/unproven"; }

# restart_machine UNIT... stops Redis last, so that all three Sentinels can elect its successor.
restart_machine() {
	[ $# = 0 ] || systemctl stop "$@"
	if [ -e "$ETC/admin.password" ]; then
		systemctl restart kelpie-sentinel
		systemctl try-restart kelpie-keeper || : # release 1.6 has none
		systemctl restart kelpie-redis
	fi
	[ $# = 0 ] || systemctl start "$@"
}

begin_reboot() { touch /run/kelpie-before-reboot; }

# reboot_once succeeds when the host is back. Its exit code is 3 while it goes down.
reboot_once() {
	[ -e /run/kelpie-before-reboot ] || return 0
	[ "$(systemctl is-system-running)" = stopping ] || systemctl reboot
	exit 3
}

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

# note_restart HOW lets a repeat of the command skip this host.
note_restart() {
	mkdir -p "$STATE"
	echo "$1" >"$STATE/restarted"
}

end_restart() { rm -f "$STATE/restarted"; }

node_names() { sed -n 's/^{"name":"\([^"]*\)".*/\1/p' | sort -u; }

# name_other_nodes NODE...
name_other_nodes() {
	others=$(kelpie nodes --json | node_names | grep -Fvx "$(printf '%s\n' "$@")" | paste -s -d ' ' -)
	[ -z "$others" ] || echo "warning: these nodes were left alone, since they run on other hosts or in your own programs: $others" >&2
}
