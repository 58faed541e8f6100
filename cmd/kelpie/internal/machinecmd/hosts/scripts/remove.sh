# The steps that take Kelpie away from a host.
# shellcheck shell=sh

# try_drain UNIT CONFIG NODE goes on if Redis is gone.
try_drain() { drain "$@" 2>/dev/null || echo "warning: node $3 could not finish its jobs, so it is just stopped" >&2; }

# The programs of jobs can write only to the folder of the node, which a purge deletes.
keep_files_of_jobs() {
	[ -z "$(find /var/lib/kelpie ! -type d ! -name lock ! -name markers ! -name reloaded ! -name outage 2>/dev/null)" ] ||
		mv -T /var/lib/kelpie "/var/lib/kelpie-removed-$(date +%Y%m%d-%H%M%S)"
}

# remove_kelpie keeps the data, under a name that no Redis loads.
remove_kelpie() {
	stop_units kelpie-backup.timer kelpie-backup
	set_data_aside
	finish_interrupted_dpkg
	keep_files_of_jobs
	if dpkg-query -W kelpie >/dev/null 2>&1; then apt_get purge kelpie; fi
	rm -rf /etc/credstore/kelpie.* /etc/sysctl.d/60-kelpie-redis.conf /run/kelpie-redis "$STATE"
	[ ! -d "$DATA" ] || find "$DATA" -mindepth 1 -maxdepth 1 ! -name 'kept-*' ! -name backups ! -name lost+found -exec rm -rf {} +
	rm -rf "$ETC"
}

print_leftovers() {
	if has_former_data >/dev/null 2>&1; then
		echo "the data and the backups in $DATA; delete them with: rm -r $DATA/*"
	fi
	find "$DATA/backups" -name 'before-remove-*' -printf 'among them the last backup, %f\n' 2>/dev/null || :
	find /var/lib -maxdepth 1 -name 'kelpie-removed-*' -printf 'the files that your jobs had in /var/lib/kelpie, now in %p\n'
	if [ "$(systemctl is-enabled redis-server 2>/dev/null)" = masked ]; then
		echo "Debian's Redis, whose unit is masked; remove it with: apt-get purge redis-server redis-tools && systemctl unmask redis-server"
	fi
	[ ! -e /root/kelpie.redis.old ] || echo "the address of the former Redis in /root/kelpie.redis.old"
	! getent passwd kelpie >/dev/null || echo "the user kelpie, which other files may belong to"
	find /etc/systemd/system -maxdepth 1 -name 'kelpie*' -printf 'your own %p\n'
}
