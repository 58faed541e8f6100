# The steps of a drill.
# shellcheck shell=sh

DRILL=kelpie-drill # the name of its queue, its token and its timer

# set_drill_token [LINE] replaces or deletes the token.
set_drill_token() {
	tokens=$(setting "$YAML" http_tokens)
	[ -n "$tokens" ] || fail "its node has no setting http_tokens, so it runs no jobs of a drill"
	sed -i --follow-symlinks "/^$DRILL /d" "$tokens"
	[ $# = 1 ] || return 0
	[ -z "$(tail -c 1 "$tokens")" ] || echo >>"$tokens"
	echo "$1" >>"$tokens"
}

has_drill_queue() { kelpie queues --json | grep -q "\"queue\":\"$DRILL\""; }

purge_drill_queue() { ! has_drill_queue || kelpie queues purge $DRILL --state waiting,delayed,dead,completed,cancelled --yes; }

# remove_drill_queue waits, since the nodes serve a queue for a minute after its last poll.
remove_drill_queue() {
	for _ in $(seq 45); do
		purge_drill_queue
		has_drill_queue && ! kelpie queues remove $DRILL || return 0
		sleep 2
	done
	return 1
}

# signal_machine SIGNAL
signal_machine() { systemctl kill --signal "$1" kelpie-redis kelpie-sentinel kelpie; }

# silence_machine lets its programs fall silent, as when the power fails. A Redis that only died
# would be replaced sooner. The timer brings the machine back if the drill is interrupted.
silence_machine() {
	stop_units $DRILL.timer
	systemd-run --quiet --collect --unit $DRILL --on-active 60 --timer-property AccuracySec=1 \
		systemctl kill --signal KILL kelpie-redis kelpie-sentinel kelpie
	signal_machine STOP
}

# kill_machine lets systemd start the programs again. A timer that is gone has done that already.
kill_machine() {
	systemctl --quiet is-active $DRILL.timer || return 0
	signal_machine KILL || : # one of them may have ended by itself
	systemctl stop $DRILL.timer
}
