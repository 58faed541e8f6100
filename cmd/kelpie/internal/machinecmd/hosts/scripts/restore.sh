# The steps of a backup, of a restore, and of the move from one Redis.
# shellcheck shell=sh

print_snapshot() { "$KELPIE_REDIS_SCRIPT" backup; }

# last_backup NAME goes on if Redis is gone. Only an operator deletes these backups.
last_backup() {
	install -d -m 700 -o redis -g redis "$DATA/backups"
	cd "$DATA/backups" || exit
	if why=$("$KELPIE_REDIS_SCRIPT" backup 2>&1 >.last); then
		sync .last
		mv .last "$1-$(date +%F-%H%M%S).rdb"
		sync .
	else
		echo "warning: no backup was made, so the present jobs stay only as files in $DATA/kept-*: $(echo "$why" | tail -n 1)" >&2
	fi
	rm -f .last
}

# load SOCKET COMMAND... runs a Redis without a port until this shell ends, and waits until it has its data.
load() {
	socket=$1
	shift
	"$@" --port 0 --unixsocket "$socket" --save '' >/run/kelpie-machines.log 2>&1 &
	loader=$!
	trap 'kill $loader 2>/dev/null; wait $loader || :' EXIT
	until redis-cli -e -s "$socket" ping >/dev/null 2>&1; do
		kill -0 $loader 2>/dev/null || fail "Redis could not load it: $(tail -n 3 /run/kelpie-machines.log)"
		sleep 0.1
	done
}

# check_backup ID tries the uploaded backup while the present data still serve. It loads it only if
# that leaves them enough memory.
check_backup() {
	forget restore
	unreadable="it is no whole snapshot that this Redis can read"
	"$KELPIE_REDIS_SCRIPT" check "$INPUT" 2>/dev/null || fail "$unreadable"
	head -c 2000000 "$INPUT" >"$STATE/header" # redis-check-rdb needs the memory of the largest key
	memory=$(redis-check-rdb "$STATE/header" | sed -n "s/^[^A]*AUX FIELD used-mem = '\([0-9]*\)'.*/\1/p")
	rm "$STATE/header"
	[ -n "$memory" ] || fail "$unreadable"
	if [ "$((memory / 512))" -lt "$(awk '/^MemAvailable:/ { print $2 }' /proc/meminfo)" ]; then
		load "$STATE/socket" redis-server --dir "$STATE" --dbfilename input
		KELPIE_REDIS=unix://$STATE/socket kelpie queues --json | grep -q '"queue"' ||
			{ rm "$INPUT" && fail "it has no queue in database 0 under the prefix of $YAML"; }
	fi
	mv "$INPUT" "$STATE/backup.rdb"
	note restore "checked $1"
}

# stop_units UNIT... passes over those that this host does not have.
stop_units() {
	for unit; do
		[ "$(systemctl show --property LoadState --value "$unit")" = not-found ] || systemctl stop "$unit"
	done
}

start_units() { [ $# = 0 ] || systemctl start "$@"; }

# set_data_aside gives the folder a name that "kelpie machines" reports.
set_data_aside() {
	stop_units kelpie-keeper kelpie-sentinel kelpie-redis
	[ -d "$DATA/appendonlydir" ] || return 0
	mv -T "$DATA/appendonlydir" "$DATA/kept-$(date +%Y%m%d-%H%M%S-%N | cut -c -19)"
	sync "$DATA"
}

# restore_master ID. With its note, a repeat keeps the jobs that have come since.
restore_master() {
	systemctl stop kelpie-sentinel kelpie-redis
	note restore "placed $1"
	sync -f "$STATE"
	echo "The backup has these queues:"
	"$KELPIE_REDIS_SCRIPT" restore <"$STATE/backup.rdb"
}

# resume_restored prints the queues that ran at the time of the backup, and now run again.
resume_restored() {
	[ -e "$DATA/paused-by-restore" ] || return 0
	queues=$(kelpie queues --json)
	echo "$queues" | sed -n 's/^[^{]*{"queue":"\([^"]*\)".*/\1/p' | grep -Fx -f "$DATA/paused-by-restore" | while read -r queue; do
		kelpie queues resume -- "$queue" >&2
		echo "$queue"
	done
	kelpie silence data-loss >&2 || : # there may be no such problem
	rm -f "$DATA/paused-by-restore"
	forget restore backup.rdb
}

stop_old_redis() { systemctl disable --now redis-server; }

# start_old_redis first ends the Redis of print_old_data, which has the same files.
start_old_redis() {
	redis-cli -s "$(old_setting dir /var/lib/redis)/kelpie-move.sock" shutdown nosave 2>/dev/null || :
	flock "$LOCKS/kelpie-machines.step" true
	systemctl enable --now redis-server
}

# old_setting NAME DEFAULT
old_setting() {
	value=$(sed -n "s/^$1  *//p" /etc/redis/redis.conf | tail -n 1 | tr -d '"\r')
	echo "${value:-$2}"
}

# print_old_data turns the files of the stopped Redis into a snapshot. That needs no password.
print_old_data() {
	dir=$(old_setting dir /var/lib/redis)
	set -- --appendonly yes --appendfilename "$(old_setting appendfilename appendonly.aof)"
	folder=$(old_setting appenddirname '')
	[ -z "$folder" ] || set -- "$@" --appenddirname "$folder"
	cd "$dir" || exit
	load "$dir/kelpie-move.sock" setpriv --reuid redis --regid redis --init-groups redis-server --dbfilename kelpie-move.rdb "$@"
	redis-cli -e -s "$dir/kelpie-move.sock" save >&2
	cat kelpie-move.rdb
	rm kelpie-move.rdb
}

# leave_old_redis keeps the address of the old Redis in /root.
leave_old_redis() {
	[ ! -d "$ETC" ] || return 0
	[ ! -e /etc/credstore/kelpie.redis ] || mv /etc/credstore/kelpie.redis /root/kelpie.redis.old
	[ ! -e "$YAML" ] || sed -i '/^redis:/d' "$YAML"
}
