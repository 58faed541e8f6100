#!/bin/sh
# Checks deploy/monitoring: alerts against the faults they are for, every expression
# and every name. Takes promtool from the PATH, else out of Debian's package
# promtool or, before Debian 13, prometheus. The package is only unpacked: no service starts.
set -eu
cd "$(dirname "$0")/.."

fetch() {
	command -v apt-get >/dev/null && command -v dpkg-deb >/dev/null || {
		echo ".ci/monitoring.sh: promtool is missing: it comes with Prometheus, https://prometheus.io/download" >&2
		exit 1
	}
	rm -rf .cache/prometheus
	mkdir -p .cache/prometheus
	(cd .cache/prometheus && { download promtool 2>/dev/null || download prometheus; } && dpkg-deb -x ./*.deb . && rm ./*.deb) >&2
}

download() { apt-get -q -o APT::Sandbox::User= download "$1"; }

promtool=$(command -v promtool) || {
	promtool=$PWD/.cache/prometheus/usr/bin/promtool
	[ -x "$promtool" ] || fetch
}
KELPIE_TEST_PROMTOOL=$promtool CGO_ENABLED=0 exec go test -count=1 -run 'Monitoring|Dashboard|Promtool' ./chaos/house
