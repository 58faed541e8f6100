#!/bin/sh
# The check of a chaos run: each of the 60 orders has exactly one invoice.
set -eu

wrong=$(sqlite3 -cmd '.timeout 30000' "$KELPIE_CHAOS_DIR/shop.db" "
	SELECT 'order ' || value || ' has ' || count(number) || ' invoices'
	FROM generate_series(1, 60) LEFT JOIN invoices ON order_id = value
	GROUP BY value HAVING count(number) != 1")
[ -z "$wrong" ] || { echo "$wrong" >&2; exit 1; }
