# Prints the facts about a host, one on each line. plan/facts.go explains them.
# shellcheck shell=sh

listens() { cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | grep -q ":$(printf %04X "$1") 0*:0000 0A"; }

# if_true FACT COMMAND... prints a fact if the command succeeds.
if_true() {
	fact=$1
	shift
	! "$@" >/dev/null 2>&1 || echo "$fact"
}

# encoded FACT prints its input as a fact.
encoded() { echo "$1 $(base64 -w 0)"; }

is_supported() {
	command -v apt-get && [ -d /run/systemd/system ] &&
		[ "$(systemctl --version | grep -Eom 1 '^systemd [0-9]+' | cut -c 9-)" -ge 251 ]
}

has_other_redis() {
	listens 6379 || listens 26379 || systemctl is-enabled redis-server redis-sentinel | grep -qx enabled
}

has_node() { [ -e /etc/credstore/kelpie.redis ] || grep -q '^redis:' "$YAML" || systemctl is-active kelpie; }

has_certificate() { grep -Eq '^http_cert: *[^ "#]|^http_cert: *"[^"]' "$YAML"; }

has_data() { [ -s "$DATA/appendonlydir/appendonly.aof.manifest" ] || listens 6379; }

has_former_data() { find "$DATA" -maxdepth 2 -name 'kept-*' -o -name '*.rdb' -path '*/backups/*' | grep .; }

look() {
	check_release
	check_root
	echo "connection $(echo "$CONNECTION" | cut -d ' ' -f 3)"
	echo "addresses $(hostname -I 2>/dev/null)"
	if_true supported is_supported
	if_true time-service systemctl is-active systemd-timesyncd chrony ntp ntpsec openntpd ntpd-rs
	look_at_packages
	look_at_settings
	look_at_nodes
	look_at_data
	look_at_old_redis
	look_at_secrets
	look_at_tokens
	echo looked
}

look_at_packages() {
	echo "arch $(dpkg --print-architecture 2>/dev/null)"
	if_true redis is_installed redis-server
	if_true unproven test -e "$STATE/unproven"
	has_kelpie || return 0
	version=$(dpkg-query -W -f '${Version}' kelpie)
	echo "version $version"
	if [ "$(dpkg-deb --field "$STATE/kelpie.deb" Version 2>/dev/null)" = "$version" ]; then
		echo "kept $(sha256sum <"$STATE/kelpie.deb" | cut -d ' ' -f 1)"
	fi
}

look_at_settings() {
	if [ -e "$ETC/address" ]; then
		echo "address $(cat "$ETC/address")"
		echo "machines $(paste -s -d ' ' "$ETC/machines")"
		if_true configured grep -q '^redis:' "$YAML"
	elif [ ! -d "$ETC" ]; then
		if_true other-redis has_other_redis
		if_true other-node has_node
		if cat /etc/credstore/kelpie.redis "$YAML" 2>/dev/null | grep -v '^ *#' | grep -Eq 'rediss?\+[a-z]+://|rediss?://[^/]*/0*[1-9]'; then
			echo unmovable
		fi
	fi
	echo "http $(setting "$YAML" http)"
	if_true tls has_certificate
	cat "$YAML" 2>/dev/null | encoded settings
	cat "$STATE/applied.yaml" 2>/dev/null | encoded applied
	cat "$STATE"/unfinished-* 2>/dev/null | encoded unfinished
	flock --nonblock --shared "$LOCKS/kelpie-machines.lock" true || echo "operator $(cat "$LOCKS/kelpie-machines.lock")"
}

look_at_nodes() {
	units=$({
		ls /etc/systemd/system/*.wants/
		systemctl list-units --plain --no-legend --state=active,activating 'kelpie*' | cut -d ' ' -f 1
	} 2>/dev/null | sed -n 's/^\(kelpie\(@[A-Za-z0-9_.-]*\)\{0,1\}\)\.service$/\1/p' | sort -u)
	for unit in $units; do
		config=$YAML name=$(hostname) state=stopped
		case $unit in *@*) config=/etc/kelpie/${unit#*@}.yaml name=$name-${unit#*@} ;; esac
		chosen=$(setting "$config" name)
		! systemctl --quiet is-active "$unit" || state=running
		case $(readlink "/proc/$(systemctl show --property MainPID --value "$unit")/exe") in *' (deleted)') state=outdated ;; esac
		echo "node $unit $config ${chosen:-$name} $state"
		grep -q '^redis:.*kelpie\.redis' "$config" 2>/dev/null || echo "own-address ${chosen:-$name}"
	done
	# The note of a restart counts for an hour, and only while packages and settings stay the same.
	if [ -n "$(find "$STATE/restarted" -mmin -60 2>/dev/null)" ] &&
		[ -z "$(find /etc/kelpie* /etc/credstore /etc/systemd /var/log/dpkg.log -type f -newer "$STATE/restarted" 2>/dev/null)" ]; then
		echo "restarted $(cat "$STATE/restarted")"
	fi
}

look_at_data() {
	if_true data has_data
	if_true former-data has_former_data
	if_true replica grep -q '^replicaof ' "$DATA/redis.conf"
	if_true moving test -e "$STATE/moving"
	if_true paused test -e "$DATA/paused-by-restore"
	[ -z "$(find "$STATE/restore" -mtime -1 2>/dev/null)" ] || echo "restore $(cat "$STATE/restore")"
	info=$(timeout 3 "$KELPIE_REDIS_SCRIPT" cli info memory replication 2>/dev/null | tr -d '\r')
	echo "$info" | awk -F : '$0 == "role:master" { print "master" } $1 == "used_memory" { print "used-memory", int($2 / 1048576) }'
	disk=$DATA
	[ -d "$disk" ] || disk=/var/lib
	echo "free $(df -Pm "$disk" | awk 'END { print $4 }')"
	[ "$(df -Pi "$disk" | awk 'END { print ($2 > 0 && $4 == 0) }')" = 0 ] || echo no-inodes
	echo "used $(du -sm "$DATA" 2>/dev/null | cut -f 1)"
	echo "memory $(awk '/^MemTotal:/ { print int($2 / 1024) }' /proc/meminfo)"
	echo "maxmemory $(sed -n 's/^maxmemory //p' "$DATA/redis.conf" 2>/dev/null | tail -n 1 | tr -d bB | tr kmg KMG |
		numfmt --from=iec --to-unit=1048576 2>/dev/null)"
	echo "disk-limit $(cat "$ETC/maxmemory-mb" 2>/dev/null)"
	echo "chosen-limit $(cat "$ETC/chosen-maxmemory-mb" 2>/dev/null)"
	find "$DATA/backups" -name '*.rdb' -printf 'backup %f %s %Ts\n' 2>/dev/null || :
}

# A Redis keeps its last writes over a stop only if it has an append-only file.
look_at_old_redis() {
	grep -Eq '^appendonly +yes' /etc/redis/redis.conf 2>/dev/null || return 0
	if ! systemctl --quiet is-active redis-server; then
		echo "old-redis stopped"
	elif cd / && [ -n "$(setpriv --reuid redis --regid redis --clear-groups find "/proc/$(systemctl show --property MainPID --value redis-server)/fd" -lname '*.aof' 2>/dev/null)" ]; then
		echo "old-redis running"
	fi
}

# look_at_secrets needs $info of look_at_data.
look_at_secrets() {
	if_true secure test -e "$ETC/secure"
	if_true peer test -e "$ETC/peer.password"
	secrets check "$(cat "$ETC/address" 2>/dev/null)" 2>/dev/null || : # the host may have no kelpie yet
	cat "$ETC/next.json" 2>/dev/null | encoded change
	echo "replacing $(cat "$ETC/replacing" 2>/dev/null)"
	sed 's/^/done /' "$ETC/done" 2>/dev/null || :
	timeout 3 "$KELPIE_REDIS_SCRIPT" cli client list 2>/dev/null | sed -n 's/^id=[0-9]* addr=\([0-9.]*\):.* user=\([^ ]*\).*/client \1 \2/p' | sort -u
	echo "login $(sed 's/@.*//; s/.*://' /etc/credstore/kelpie.redis 2>/dev/null | sha256sum | cut -c -12)"
	! echo "$info" | grep -qx role:master || timeout 3 kelpie nodes --json 2>/dev/null | encoded live-nodes
	[ ! -e "$ETC/next.json" ] || kelpie machines --json 2>/dev/null | encoded status
}
