#!/bin/sh
# The load of a chaos run: 60 orders, each repeated until a copy of the shop accepts it.
set -eu

place() {
	for port in $KELPIE_PORTS; do
		curl --silent --fail --max-time 2 --noproxy '*' "127.0.0.1:$port/orders" \
			--data "{\"order\":$1,\"to\":\"customer$1@example.org\"}" && return
	done
	return 1
}

for order in $(seq 60); do
	until place "$order"; do sleep 1; done & # a frozen copy must not delay the next order
	sleep 0.4
done
wait

# The run sees only jobs that have left the outbox.
until [ "$(sqlite3 -cmd '.timeout 30000' "$KELPIE_CHAOS_DIR/shop.db" 'SELECT count(*) FROM kelpie_outbox')" = 0 ]; do sleep 1; done
