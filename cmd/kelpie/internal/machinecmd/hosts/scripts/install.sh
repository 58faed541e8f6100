# The steps that install and configure a host.
# shellcheck shell=sh

# apt_get waits while another apt holds one of its locks, as after a boot.
apt_get() (
	umask 022
	for _ in $(seq 300); do
		! said=$(apt-get -yq -o Dpkg::Options::=--force-confold --no-install-recommends "$@" 2>&1) || return 0
		echo "$said" | grep -q '^E: Could not get lock' || break
		sleep 2
	done
	fail "$said"
)

finish_interrupted_dpkg() (
	umask 022
	dpkg --force-confold --configure -a || :
)

# try_package CONFIG... lets the program of the uploaded package check the settings and the tokens.
try_package() {
	trap 'rm -rf "$SHARE/trial"' EXIT
	dpkg-deb --extract "$INPUT" "$SHARE/trial"
	for config; do "$SHARE/trial/usr/bin/kelpie" config check "$config"; done
}

# install_kelpie keeps the package, so that a new machine can get the same.
install_kelpie() {
	finish_interrupted_dpkg
	mv "$INPUT" "$STATE/next.deb"
	apt_get --reinstall --allow-downgrades install "$STATE/next.deb"
	mv "$STATE/next.deb" "$STATE/kelpie.deb"
}

# The program redis-server is the Sentinel too. Debian's own unit must never start.
install_redis() {
	finish_interrupted_dpkg
	systemctl mask redis-server.service
	apt_get update
	apt_get --reinstall install redis-tools redis-server
}

print_redis_series() { redis-server --version | grep -Eo 'v=[0-9]+\.[0-9]+' | cut -c 3-; }

# compare_redis OPERATOR HOST ADVICE compares this Redis with the uploaded series of another host.
compare_redis() {
	own=$(print_redis_series) other=$(cat "$INPUT")
	rm "$INPUT"
	[ -n "$own" ] || fail "redis-server does not run"
	dpkg --compare-versions "$own" "$1" "$other" || fail "it has Redis $own, and $2 has $other. An older Redis cannot copy a newer one: $3"
}

begin_settings() {
	install -d -m 750 "$ETC"
	install -d -m 700 /etc/credstore
	echo "$1" | tr ' ' '\n' >"$ETC/machines"
}

password() { od -A n -N 24 -t x1 /dev/urandom | tr -d ' \n'; }

# make_passwords LIMIT also notes the most memory that the disks allow, in MB, unless that is 0.
make_passwords() {
	admin=$(password) node=$(password) application=$(password) reader=$(password)
	prefix=$(sed -n 's/^prefix:[^A-Za-z0-9._-]*\([A-Za-z0-9._-]*\).*/\1/p' "$YAML")
	# A file, since other users can see the arguments of sed.
	cat >"$ETC/fill.sed" <<-END
		/^user kelpie-cluster /d
		/^user kelpie /s/\$/ +acl|dryrun/
		s/~kelpie:/~${prefix:-kelpie}:/g
		s/o[nf]* >ANOTHER-PASSWORD/on >$admin/
		s/o[nf]* >PASSWORD/on >$node/
		s/o[nf]* >APPLICATION-PASSWORD/on >$application/
		s/o[nf]* >SENTINEL-PASSWORD/on >$reader/
	END
	for users in users.acl sentinel.acl; do sed -f "$ETC/fill.sed" "$SHARE/$users" >"$ETC/$users"; done
	rm -f "$ETC/fill.sed" "$ETC/maxmemory-mb" "$ETC/secure" "$ETC/peer.password" "$ETC/next.json" "$ETC"/*.pem
	echo "$admin" >"$ETC/admin.password"
	[ "$1" = 0 ] || echo "$1" >"$ETC/maxmemory-mb"
	rest="$(sed 's/$/:26379/' "$ETC/machines" | paste -s -d ,)/kelpie-confirmed?sentinel_username=reader&sentinel_password=$reader"
	echo "redis+sentinel://kelpie:$node@$rest" >/etc/credstore/kelpie.redis
	cat >"$ETC/application.env" <<-END
		KELPIE_API=$(sed 's,.*,http://&:9746,' "$ETC/machines" | paste -s -d ,)
		KELPIE_TOKEN=
		KELPIE_REDIS="redis+sentinel://enqueue:$application@$rest"
	END
	make_first_token
}

make_first_token() {
	sed -i '/^first-token /d' /etc/kelpie/tokens
	token=$(kelpie token new --name first-token --role enqueue,cancel,work,read,payload,operate --queue '*' --file /etc/kelpie/tokens)
	echo "s/^KELPIE_TOKEN=.*/KELPIE_TOKEN=$token/" | sed -i -f - "$ETC/application.env"
}

# configure_first MACHINES ADDRESS LIMIT tls|plain. A purge of the package leaves the passwords and the
# authorities, but no tokens, and no certificate of the node.
configure_first() {
	begin_settings "$1"
	if [ ! -e "$ETC/address" ]; then
		make_passwords "$3"
	elif [ ! -s /etc/kelpie/tokens ]; then
		make_first_token
	fi
	[ "$4" = plain ] || secrets install "$2"
	finish_settings "$2" server
}

# print_settings ROLE ADDRESS HASH... writes an archive for copy_settings, with certificates for that
# address, and without those tokens.
print_settings() {
	role=$1 address=$2 folder=$STATE/settings
	shift 2
	rm -rf "$folder"
	trap 'rm -rf "$folder"' EXIT
	mkdir -p "$folder/etc/credstore"
	cd "$folder" || exit
	cp -a /etc/kelpie etc
	cp -a /etc/credstore/kelpie.* etc/credstore
	[ "$role" = node ] || cp -a "$ETC" etc
	rm -f etc/kelpie-redis/address* etc/kelpie-redis/chosen-*
	for hash; do sed -i "/sha256:$hash/Id" etc/kelpie/tokens; done
	[ ! -e "$ETC/authority-http.pem" ] || secrets reissue "$address" "$folder"
	tar -cz etc/*
}

# copy_settings MACHINES ADDRESS ROLE. A host keeps the files in /etc/kelpie that it has, and its
# kelpie.yaml if somebody has edited it.
copy_settings() {
	begin_settings "$1"
	rm -rf "$STATE/copy"
	mkdir "$STATE/copy"
	cd "$STATE/copy" || exit
	tar -xpzf "$INPUT"
	sed -i -E '/^(name|gossip_advertise):/d' etc/kelpie/kelpie.yaml
	if ! dpkg --verify kelpie | grep -q "$YAML"; then
		mv etc/kelpie/kelpie.yaml "$YAML"
	elif [ -e etc/kelpie/node.pem ] && ! has_certificate; then
		{ echo && grep -E '^http_(cert|key|plain):' etc/kelpie/kelpie.yaml || :; } >>"$YAML"
	fi
	[ ! -e etc/kelpie/node.pem ] || mv etc/kelpie/node.pem etc/kelpie/http-ca.pem /etc/kelpie
	# It gets all tokens of the source, where two may share a name. It keeps its own with other names and hashes.
	awk 'FILENAME == ARGV[1] { print; names[$1]; hashes[$4]; next } !($1 in names || $4 in hashes)' etc/kelpie/tokens /etc/kelpie/tokens >tokens
	install -m 640 -g kelpie tokens /etc/kelpie/tokens
	mv etc/credstore/kelpie.redis /etc/credstore
	[ "$3" = node ] || cp -a etc/kelpie-redis/. "$ETC"
	for file in etc/kelpie/* etc/credstore/*; do [ ! -e "$file" ] || [ -e "/$file" ] || mv "$file" "/$file"; done
	cd /
	rm -rf "$STATE/copy" "$INPUT"
	finish_settings "$2" "$3"
}

# finish_settings ADDRESS ROLE. The file "address" comes last, and says that a host is configured.
finish_settings() {
	for line in "gossip: $1:7946" "http: $1:9746" "http_tokens: /etc/kelpie/tokens" "redis: cred:kelpie.redis"; do
		grep -q "^${line%%:*}:" "$YAML" || printf '\n%s\n' "$line" >>"$YAML"
		sed -i "s|^${line%%:*}:.*|$line|" "$YAML"
	done
	echo "$1" >"$ETC/address.new"
	if [ "$2" = server ]; then
		cd "$ETC" || exit
		chgrp redis . address.new machines admin.password users.acl sentinel.acl
		chmod 640 address.new machines admin.password users.acl sentinel.acl
		[ ! -e maxmemory-mb ] || chmod 644 maxmemory-mb
		(umask 022 && mkdir -p /etc/sysctl.d && echo 'vm.overcommit_memory = 1' >/etc/sysctl.d/60-kelpie-redis.conf) # for snapshots
		/lib/systemd/systemd-sysctl /etc/sysctl.d/60-kelpie-redis.conf || :
	fi
	sync -f "$ETC"
	mv "$ETC/address.new" "$ETC/address"
}

# init_redis MASTER
init_redis() {
	systemctl stop kelpie-sentinel kelpie-redis
	"$KELPIE_REDIS_SCRIPT" init "$1"
}

run_redis() {
	systemctl enable --now kelpie-redis kelpie-sentinel
	for unit in kelpie-keeper kelpie-backup.timer; do systemctl enable --now $unit || :; done # they may be masked
}

# make_master lets the last copy of the data serve.
make_master() {
	systemctl stop kelpie-sentinel
	rm -f "$DATA/sentinel.conf"
	systemctl start kelpie-redis
	await 600 'its Redis does not answer; "journalctl -u kelpie-redis" there says why' cli replicaof no one
	"$KELPIE_REDIS_SCRIPT" cli config rewrite
}

# set_maxmemory MB notes the value, so that a new machine gets it too.
set_maxmemory() {
	"$KELPIE_REDIS_SCRIPT" cli config set maxmemory "$1mb"
	"$KELPIE_REDIS_SCRIPT" cli config rewrite
	echo "$1" >"$ETC/chosen-maxmemory-mb"
}

# run_nodes UNIT...
run_nodes() {
	kelpie config check
	systemctl enable --now kelpie || fail "$(journalctl --unit kelpie --lines 10 --output cat --no-pager)"
	[ $# = 0 ] || systemctl start "$@"
}

# check_installation COUNT
check_installation() {
	kelpie nodes --wait-for "$1" >/dev/null ||
		fail "not all $1 nodes take jobs; \"kelpie health\" on each host says why, and \"kelpie nodes resume NAME\" ends a drain"
	kelpie doctor || fail '"kelpie doctor" has found an error'
}

# print_variables SCHEME leaves out our authority beside a certificate of the operator, and a token that was revoked.
print_variables() {
	edits="/^KELPIE_API=/s,http://,$1://,g"
	grep -q '^http_cert:.*/etc/kelpie/node\.pem' "$YAML" || edits="$edits; /^KELPIE_CA=/d"
	hash=$(sed -n 's/^KELPIE_TOKEN=//p' "$ETC/application.env" | tr -d '\n' | sha256sum | cut -d ' ' -f 1)
	token_files | xargs -r -d '\n' grep -Fq "$hash" || edits="$edits; s/^KELPIE_TOKEN=.*/KELPIE_TOKEN=/"
	sed "$edits" "$ETC/application.env"
}
