# Collects the files of a report. The package report takes secrets and payloads out of them.
# shellcheck shell=sh

# collect FILE COMMAND...
collect() {
	file=$1
	shift
	timeout 30 "$@" >"$file" 2>"$file.errors" || :
}

# journal FILE UNIT... leaves out the lines about jobs that went well.
journal() {
	file=$1
	shift
	for unit; do set -- "$@" --unit "$unit" && shift; done
	journalctl "$@" --lines 50000 --output short-iso --no-pager --quiet 2>&1 | grep -v '"level":"info".*"job":' | tail -n 2000 >"$file"
}

print_report() {
	check_root
	folder=$(mktemp -d /run/kelpie-report.XXXXXX) # the disk may be full
	trap 'rm -rf "$folder"' EXIT
	cd "$folder" || exit
	collect machines.txt kelpie machines &
	collect doctor.json kelpie doctor --json &
	collect nodes.json kelpie nodes --lost --json &
	collect queues.json kelpie queues --json &
	collect settings.json kelpie config print --json
	collect versions.txt sh -c 'kelpie version; dpkg-query -W kelpie redis-server systemd; uname -a; grep PRETTY_NAME /etc/os-release'
	collect system.txt sh -c 'date; uptime; grep -E "^(Mem|Swap)" /proc/meminfo; df -h; timedatectl; ls -lR /var/lib/kelpie-redis'
	collect units.txt systemctl list-units --all --no-pager 'kelpie*' 'redis*'
	collect tokens.txt awk '!/^ *(#|$)/ { print $1, $2, $3, $5, $6 }' /etc/kelpie/tokens
	journal node.log kelpie 'kelpie@*'
	if [ -e "$ETC/admin.password" ]; then
		collect redis-info.txt "$KELPIE_REDIS_SCRIPT" cli info &
		collect sentinel-info.txt "$KELPIE_REDIS_SCRIPT" cli -p 26379 info &
		cp "$DATA/redis.conf" "$DATA/sentinel.conf" "$ETC/users.acl" "$ETC/sentinel.acl" . 2>/dev/null || :
		journal redis.log kelpie-redis
		journal sentinel.log kelpie-sentinel
		journal keeper.log kelpie-keeper kelpie-backup
	fi
	for file in "$ETC"/*.password /etc/credstore/kelpie.*; do [ ! -f "$file" ] || { cat "$file" && echo; }; done >secrets
	wait
	tar -c -- *
}
