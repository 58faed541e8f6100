# The steps of a move to TLS and of a rotation. The package secrets changes the files.
# The arguments of a function or of printf are visible to no other user.
# shellcheck shell=sh

secrets() { kelpie machines secrets "$@"; }

cli() { timeout 20 "$KELPIE_REDIS_SCRIPT" cli "$@"; }

# await SECONDS TEXT COMMAND... repeats a command until it succeeds.
await() {
	end=$(($(date +%s) + $1)) text=$2
	shift 2
	until "$@" >/dev/null 2>&1; do
		[ "$(date +%s)" -lt $end ] || fail "$text"
		sleep 0.3
	done
}

await_master() { await 180 'no master serves; "kelpie machines" says why' kelpie queues --json; }

# mark_done ID STAGE lets a repeat of the command skip that stage on this host.
mark_done() {
	echo "$1 $2" >>"$ETC/done"
	sync -f "$ETC"
}

put_change() {
	grep -q '}$' "$INPUT" || fail "the new secrets have not arrived whole"
	cp "$INPUT" "$ETC/next.json.new"
	replace_file "$ETC/next.json"
	rm "$INPUT"
}

end_change() { rm -f "$ETC/next.json" && sync -f "$ETC"; }

load_users() {
	for port in 6379 26379; do
		await 180 "nothing answers on port $port; \"kelpie machines\" says why" cli -p $port info server
		cli -p $port acl load
	done
}

# log_out USER... closes their connections, which outlast a password.
log_out() {
	for port in 6379 26379; do
		users=$(cli -p $port acl users)
		for user; do ! echo "$users" | grep -Fqx "$user" || cli -p $port client kill user "$user"; done
	done
}

accept_secrets() {
	secrets accept "$(cat "$ETC/address")"
	load_users
}

# reload_tls makes Redis and the Sentinel read the certificates. Redis does so when a setting of TLS changes.
reload_tls() {
	cli config set tls-session-cache-timeout 301
	cli config set tls-session-cache-timeout 300
	systemctl restart kelpie-sentinel
}

# renew_certificates skips the check of redis-cli, because Redis still has the old certificate.
# A Redis that does not run reads the new one when it starts.
renew_certificates() {
	secrets renew "$(cat "$ETC/address")" <"$INPUT"
	rm "$INPUT"
	for seconds in 301 300; do cli --insecure config set tls-session-cache-timeout $seconds || :; done
	systemctl restart kelpie-sentinel
}

renew_node_certificates() {
	secrets renew-node "$(cat "$ETC/address")" <"$INPUT"
	rm "$INPUT"
}

sign_anew() {
	secrets sign "$(cat "$ETC/address")"
	reload_tls
}

drop_secrets() {
	secrets drop
	load_users
	log_out kelpie enqueue reader
	[ ! -e "$ETC/secure" ] || reload_tls
}

# allow_own ADMIN PEER, use_own and refuse_others change the passwords that only the machines know.
allow_own() {
	printf '%s %s' "$1" "$2" | secrets allow
	load_users
}

use_own() {
	put_password admin "$1"
	[ ! -e "$ETC/peer.password" ] || put_password peer "$2"
	password=$1
	[ ! -e "$ETC/secure" ] || password=$2
	printf %s "$password" | cli -x config set masterauth
	cli config rewrite
	printf %s "$password" | cli -p 26379 -x sentinel set kelpie-confirmed auth-pass # a restart would pause work
	printf %s "$password" | cli -p 26379 -x sentinel config set sentinel-pass
}

refuse_others() {
	printf '%s %s' "$1" "$2" | secrets allow-only
	load_users
	log_out admin peer
}

# put_password USER PASSWORD
put_password() {
	echo "$2" >"$ETC/$1.password.new"
	replace_file "$ETC/$1.password" redis
}

gossip_key_name() { echo "$(setting "$YAML" prefix):{cluster}:gossip"; }

# set_gossip_key works only on the master, also if that is full. Nodes take the key within a minute.
set_gossip_key() {
	cli info replication | grep -q '^role:master' || return 0
	key=$(secrets gossip-key)
	printf %s "$key" | cli -x eval '#!lua flags=allow-oom
		return redis.call("SET", KEYS[1], ARGV[1])' 1 "$(gossip_key_name)"
}

has_gossip_key() { [ "$(cli get "$(gossip_key_name)")" = "$(secrets gossip-key)" ]; }

await_gossip_key() { await 10 "the master has changed meanwhile" has_gossip_key; }

# set_node KIND begin|finish
set_node() {
	lock_tokens
	secrets set-node "$@" <"$INPUT"
	rm "$INPUT"
}

restart_without_waiting() { [ $# = 0 ] || systemctl --no-block restart "$@"; }

plain_cli() { REDISCLI_AUTH=$(cat "$ETC/admin.password") timeout 20 redis-cli -e -h "$(cat "$ETC/address")" --user admin "$@"; }

# switch_to_tls leaves Redis running, and its connections open. One that has not started yet reads the file "secure".
switch_to_tls() {
	install -m 640 -g redis /dev/null "$ETC/secure"
	sync -f "$ETC"
	if ! listens 6379; then
		systemctl restart kelpie-redis
		return
	fi
	if plain_cli info server; then
		tr -d '\n' <"$ETC/peer.password" | plain_cli -x config set tls-cert-file "$ETC/redis.pem" tls-key-file "$ETC/redis.pem" \
			tls-ca-cert-file "$ETC/ca.pem" tls-auth-clients no port 0 tls-port 6379 tls-replication yes masteruser peer masterauth
	fi >/dev/null
	cli config rewrite
}

# check_tls fails before anything has changed.
check_tls() { redis-cli --help 2>&1 | grep -q -e --tls || fail "its Redis was built without TLS"; }

# close_connections ADDRESS... closes those from these addresses. Their programs connect again.
close_connections() {
	clients=$(cli client list)
	for address; do
		echo "$clients" | sed -n "s/^id=\([0-9]*\) addr=$address:.*/client kill id \1/p"
	done | cli
}
