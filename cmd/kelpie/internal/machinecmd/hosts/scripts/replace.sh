# The steps that give one of the three machines a new address.
# shellcheck shell=sh

# check_gone ADDRESS
check_gone() {
	for port in 6379 26379 9746; do
		timeout 2 bash -c ": </dev/tcp/$1/$port" 2>/dev/null && echo "$port" &
	done | { ! grep -q . || fail "$1 still runs Kelpie. Turn that machine off first, or stop its units"; }
}

# begin_replacement ID OLD NEW
begin_replacement() {
	echo "$*" >"$ETC/replacing.new"
	replace_file "$ETC/replacing"
}

end_replacement() { rm -f "$ETC/replacing" && sync -f "$ETC"; }

# set_machines ADDRESS...
set_machines() {
	secrets set-machines "$@"
	[ ! -e "$ETC/admin.password" ] || systemctl try-restart kelpie-keeper || : # it may be masked
}

# sees KIND ADDRESS reports that the Sentinel reaches one of its "sentinels" or "replicas" at that address.
sees() {
	cli -p 26379 sentinel "$1" kelpie-confirmed | awk -v ip="$2" '
		NR % 2 { name = $0; next }
		name == "ip" { at = $0 }
		name == "flags" && at == ip && !/down|disconnected/ { found = 1 }
		END { exit !found }'
}

knows() {
	sees sentinels "$1" || return
	sees replicas "$1" || cli -p 26379 sentinel get-master-addr-by-name kelpie-confirmed | grep -Fqx "$1"
}

# await_known ADDRESS...
await_known() {
	for address; do
		await 1800 "its Sentinel does not reach $address; \"journalctl -u kelpie-redis -u kelpie-sentinel\" there says why" knows "$address"
	done
}

# forget_lost_node NAME ends the advice to start it again. There may be no such problem.
forget_lost_node() { kelpie silence "lost:$1" || :; }
