# The steps that take Kelpie away from a host.
# shellcheck shell=sh

# try_drain UNIT CONFIG NODE goes on if Redis is gone.
try_drain() { drain "$@" || :; }

# last_backup makes a file that "kelpie machines restore" takes. It goes on if Redis is gone.
last_backup() {
	install -d -m 700 -o redis -g redis "$DATA/backups"
	if "$KELPIE_REDIS_SCRIPT" backup >"$DATA/backups/.last"; then
		mv "$DATA/backups/.last" "$DATA/backups/kelpie-$(date +%F-%H%M).rdb"
	fi
	rm -f "$DATA/backups/.last"
}

# remove_kelpie keeps the data, under a name that no Redis loads.
remove_kelpie() {
	stop_units kelpie-backup.timer kelpie-backup
	set_data_aside
	finish_interrupted_dpkg
	if dpkg-query -W kelpie >/dev/null 2>&1; then apt_get purge kelpie; fi
	rm -rf /etc/credstore/kelpie.* /etc/sysctl.d/60-kelpie-redis.conf /run/kelpie-redis "$STATE"
	[ ! -d "$DATA" ] || find "$DATA" -mindepth 1 -maxdepth 1 ! -name 'kept-*' ! -name backups ! -name lost+found -exec rm -rf {} +
	rm -rf "$ETC"
}

print_leftovers() {
	if has_former_data >/dev/null 2>&1; then
		echo "the data and the backups in $DATA; delete them with: rm -r $DATA/*"
	fi
	if [ "$(systemctl is-enabled redis-server 2>/dev/null)" = masked ]; then
		echo "Debian's Redis, whose unit is masked; remove it with: apt-get purge redis-server redis-tools && systemctl unmask redis-server"
	fi
	[ ! -e /root/kelpie.redis.old ] || echo "the address of the former Redis in /root/kelpie.redis.old"
	! getent passwd kelpie >/dev/null || echo "the user kelpie, which other files may belong to"
	find /etc/systemd/system -maxdepth 1 -name 'kelpie*' -printf 'your own %p\n'
}
