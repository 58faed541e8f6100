# The files of this folder are sent to a host as one script, followed by the call of one function.
# It runs as root, with "set -eu". Each function can be repeated after an interruption. It works with
# the package of the previous release too, unless it says otherwise. New steps belong into the program.
# shellcheck shell=sh disable=SC2034 # the other files use the variables
umask 077
export DEBIAN_FRONTEND=noninteractive LC_ALL=C
ROOT=${MACHINE_ROOT:-} # only tests set it
# The programs of the packages come before those in /usr/local.
PATH=$ROOT/usr/sbin:$ROOT/usr/bin:$ROOT/sbin:$ROOT/bin:$PATH
unset KELPIE_MACHINES # "kelpie machines" shall look at this machine
trap 'exit 1' HUP INT PIPE TERM

CONNECTION=${1:-} # as in SSH_CONNECTION
ETC=/etc/kelpie-redis
DATA=/var/lib/kelpie-redis
YAML=/etc/kelpie/kelpie.yaml
SHARE=/usr/share/kelpie
KELPIE_REDIS_SCRIPT=$SHARE/kelpie-redis
STATE=/var/lib/kelpie-machines # the package, and notes for a command that is repeated
INPUT=$STATE/input             # what was uploaded for a step
LOCKS=$ROOT/run

fail() { echo "$*" >&2 && exit 1; }

check_root() { [ "$(id -u)" = 0 ] || fail "the login is not root: add --sudo"; }

is_installed() { [ "$(dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null)" = installed ]; }

# has_kelpie is false while dpkg has not finished the package, and for a package that cannot run Redis.
has_kelpie() { is_installed kelpie && [ -e "$ROOT$KELPIE_REDIS_SCRIPT" ]; }

# check_release is the one place that refuses a host of an earlier release. Each command begins with "look" or
# "status", so the refusal comes before any change. It looks for a file of 1.9, since builders choose versions freely.
check_release() {
	! has_kelpie || [ -e "$ROOT/usr/lib/tmpfiles.d/kelpie-cron.conf" ] ||
		fail 'it runs a release before 1.9, which this program does not support.' \
			'Upgrade it to 1.9 first: run "kelpie machines apply --package FILE" with the program and the package of 1.9'
}

# setting FILE NAME prints a setting of a node.
setting() {
	kelpie config print --config "$1" --json 2>/dev/null | sed -n "s/^{\"setting\":\"$2\",\"value\":\"\([^\"]*\)\".*/\1/p"
}

# replace_file FILE [GROUP] moves FILE.new into its place, so that nobody reads half of it, even after
# a power cut. It keeps the owner and the mode. The group may read a new file.
replace_file() {
	[ $# = 1 ] || { chgrp "$2" "$1.new"; chmod 640 "$1.new"; }
	[ ! -e "$1" ] || { chown --reference "$1" "$1.new"; chmod --reference "$1" "$1.new"; }
	sync "$1.new"
	mv "$1.new" "$(realpath "$1")"
	sync -f "$1"
}

# note NAME [TEXT] and forget NAME... keep the progress of a command.
note() { mkdir -p "$STATE" && echo "${2:-}" >"$STATE/$1"; }

forget() { for name; do rm -f "$STATE/$name"; done; }

# lock WHO keeps other operators away while this shell runs.
lock() {
	[ -w "$LOCKS" ] || check_root
	exec 8>>"$LOCKS/kelpie-machines.lock" 9>>"$LOCKS/kelpie-machines.step"
	flock --wait 3 8 || fail "another operator is at work: $(cat "$LOCKS/kelpie-machines.lock")"
	echo "$1, since $(date '+%H:%M %Z')" >"$LOCKS/kelpie-machines.lock"
	if ! flock --nonblock 9; then
		echo "wait for the last step of an interrupted command"
		flock --wait 900 9 || fail 'a step of an interrupted command still runs after 15 minutes; "systemctl stop kelpie-step" there gives it up'
	fi
	exec 9>&-
}

# begin_step makes the next command wait for this step, which may outlive its connection.
begin_step() {
	exec 9>>"$LOCKS/kelpie-machines.step"
	flock --shared 9
}

# run_detached FILE [FD] runs a script as a unit that outlives this connection, and shows its messages. FD gets systemd's.
run_detached() {
	: >"$1.log"
	systemd-run --quiet --wait --collect --unit kelpie-step --property DefaultDependencies=no \
		--property StandardOutput=null --property "StandardError=append:$1.log" sh -eu "$1" 2>&"${2:-2}" &
	tail --lines +1 --follow --sleep-interval 0.1 --pid $! "$1.log" >&2
	wait $!
}

# reserve prints JSON about the reserve.
reserve() { kelpie machines --json 2>/dev/null || kelpie top --json || :; }

status() {
	check_release
	check_root
	[ -e "$ETC/admin.password" ] || fail 'Redis is not installed there; "kelpie machines apply" does that'
	kelpie machines "$@"
}
