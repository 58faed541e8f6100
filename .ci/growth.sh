#!/bin/sh
# make bench-growth: shows how speed grows with batches, workers, nodes, payload,
# backlog, queues and round-trip time. It runs kelpie bench --json once for each
# size and prints a line for it: the median of three runs, the lowest, the highest,
# and the CPU time of Redis for each job.
#
#   ARGS   names of the first column; without any, all of them
#
# It needs jq. NO_INSTALL=1 installs nothing.
set -u
cd "$(dirname "$0")/.." || exit 1
curves=$(awk '$1 == "grow" && !seen[$2]++ { print $2 }' .ci/growth.sh)
for name; do
	echo "$curves" | grep -qxF -- "$name" && continue
	echo "make bench-growth: there is no curve \"$name\". The curves are: $(echo "$curves" | xargs)" >&2
	exit 2
done
command -v jq >/dev/null || { echo "make bench-growth needs jq" >&2; exit 1; }

found=$(KELPIE_TEST_BACKEND=process KELPIE_TEST_FOR="make bench-growth" sh chaos/redistest/find.sh) || exit 1
PATH=$(dirname "${found#process }"):$PATH
export PATH

# The result must not depend on the caller's settings.
for name in $(env | sed -n 's/^\(KELPIE_[A-Za-z0-9_]*\)=.*/\1/p'); do unset "$name"; done

CGO_ENABLED=0 go build -o bin/kelpie ./cmd/kelpie || exit 1

only=" $* "
failed=0
# grow NAME "SIZES" MEASURE FLAG...: each @ in a flag is replaced by the size.
grow() {
	name=$1 sizes=$2
	shift 2
	case $only in "  " | *" $name "*) ;; *) return ;; esac
	for size in $sizes; do
		flags=$(echo "$*" | sed "s/@/$size/g")
		# shellcheck disable=SC2086 # one word for each flag
		if report=$(bin/kelpie bench $flags --json 2>/dev/null); then
			echo "$report" | jq -r --arg name "$name" --arg sizes "--${flags#*--}" '.measures[] |
				[$name, (.median, .min, .max | round), (.cost.cpu_s_per_100k * 100 | round / 10), "\(.name) \($sizes)"] | @tsv'
		else
			echo "failed: kelpie bench $flags" >&2
			failed=1
		fi
	done
}

printf 'curve\tjobs/s\tlowest\thighest\tRedis µs/job\tkelpie bench\n'
grow batch "1 3 10" enqueue-bulk --batch @ --jobs 10000
grow batch "30 100 300 1000" enqueue-bulk --batch @
grow workers "1 3 10" drain --workers @ --jobs 10000
grow workers "30 100 300 1000" drain --workers @
grow nodes "1 2 5 10 20 50" drain --nodes @ --workers 100 --jobs 50000
grow nodes "1 2 5 10 20 50" drain --nodes @ --workers @0 --jobs 50000
grow payload "100 1024" drain enqueue-bulk --payload @
grow payload 10240 drain enqueue-bulk --payload @ --jobs 10240
grow payload 102400 drain enqueue-bulk --payload @ --jobs 1024
grow payload 1048576 drain enqueue-bulk --payload @ --jobs 100
grow backlog "1000 10000 100000 1000000" drain enqueue --backlog @ --jobs 50000
grow queues "1 3 10 30 100 300 1000" drain --queues @
grow rtt "0 1 5" drain --workers 10 --jobs 10000 --rtt @ms
grow rtt "0 1 5" drain --workers 100 --jobs 50000 --rtt @ms
grow rtt "0 1 5" drain --workers 1000 --rtt @ms
grow rtt "0 1 5" enqueue --jobs 20000 --rtt @ms
exit $failed
