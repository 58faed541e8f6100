#!/usr/bin/env bash
# Installs Kelpie from a git URL into a module outside the checkout, as a user does. The example
# shop must build, pass its tests and run there, and go doc must work. The repository is a
# temporary one with the files that git knows here.
set -euo pipefail
cd "$(dirname "$0")/.."

module=github.com/kelpiehq/kelpie
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
export CGO_ENABLED=0

mkdir "$dir/kelpie"
git ls-files -z | tar -c --null -T - | tar -x -C "$dir/kelpie"
git -C "$dir/kelpie" init -q -b main
git -C "$dir/kelpie" add -A
git -C "$dir/kelpie" -c user.name=test -c user.email=test@example.org -c commit.gpgsign=false commit -qm release
git -C "$dir/kelpie" -c tag.gpgsign=false tag v1.0.0
cp -R "$dir/kelpie/examples/shop" "$dir/shop"
cp go.sum "$dir/shop" # saves the look-ups of checksums

(
	# The usual module cache must not get this version. It still supplies the dependencies.
	PATH=$(go env GOROOT)/bin:$PATH
	GOPROXY=file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY)
	export GOPROXY GOMODCACHE=$dir/modules GOFLAGS="${GOFLAGS:-} -trimpath -modcacherw" GOPRIVATE=$module GOWORK=off
	export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=url.file://$dir/kelpie.insteadOf GIT_CONFIG_VALUE_0=https://$module GIT_ALLOW_PROTOCOL=file
	cd "$dir/shop"
	go mod init shop
	go get "$module@v1.0.0"
	go mod tidy
	go build -o "$dir/shop.bin" .
	go test -vet=off .
	for name in queue.Define queue.Middleware queue/queuetest.Work node.Config node.FailedAttempt node/dashboard.Mount; do
		go doc "$module/$name" | grep "^ *${name##*.} " >/dev/null || { echo "go doc does not describe $name" >&2; exit 1; }
	done
) 2>&1 | grep -v '^go: downloading'

KELPIE_TEST_SHOP=$dir/shop.bin sh .ci/test.sh ./test/examples/shop
