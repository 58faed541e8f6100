#!/usr/bin/env bash
# Installs the files of release-build.sh outside the checkout, and runs a job with each.
# It needs Linux on amd64, where QEMU runs the programs for arm64. Those for macOS cannot run.
set -euo pipefail
cd "$(dirname "$0")/.."
source .ci/engine.sh

version=$(sh .ci/packages.sh version)
dist=$PWD/dist

# container DOCKER-RUN-ARGS... starts one, and sets $box.
container() {
	box=$(docker run --detach "$@")
	at_end "docker rm --force --volumes $box >/dev/null"
}

# beside_redis DOCKER-RUN-ARGS... starts a new Redis, and a container that can reach nothing else.
beside_redis() {
	container --network none "$machine" redis-server --save ''
	timeout 60 docker exec "$box" sh -c 'until redis-cli ping; do sleep 0.1; done' >/dev/null 2>&1
	container --network "container:$box" --volume "$dist:/dist:ro" --volume "$qemu:/qemu:ro" --env KELPIE_REDIS=redis://127.0.0.1 \
		--env KELPIE_HTTP=127.0.0.1:9746 --env KELPIE_WEBHOOK_ALLOW=127.0.0.1/32 "$@"
}

# run_job WHAT KELPIE... lets the node in $box send a webhook to itself.
run_job() {
	local kelpie=(timeout 120 docker exec "$box" "${@:2}")
	"${kelpie[@]}" enqueue --kind webhook --wait '{"url":"http://127.0.0.1:9746/livez","method":"GET"}' | grep -w completed >/dev/null ||
		fail "$1 has not run a job. $(docker logs --tail 5 "$box" 2>&1)"
	"${kelpie[@]}" version --json | jq -e --arg want "$version" '.version == $want' >/dev/null || fail "$1 is not version $version"
	say "$1 has run a job"
}

# package FILE KELPIE INSTALL... installs the file on a bare Debian. INSTALL gets its path.
package() {
	beside_redis "$machine" sleep infinity
	quietly install docker exec "$box" "${@:3}" "/dist/$1"
	docker exec --detach "$box" "${emulator[@]}" "$2" node
	run_job "$1" "${emulator[@]}" "$2"
}

# linux ARCH ARCH-OF-RPM
linux() {
	local name=kelpie-$version-linux-$1 image=kelpie-image-$version-linux-$1.tar.gz emulator=()
	[ "$1" = amd64 ] || emulator=(/qemu)
	package "kelpie_${version}_$1.deb" /usr/bin/kelpie dpkg --force-architecture --force-depends --install
	package "kelpie-$version-1.$2.rpm" /usr/bin/kelpie rpm --nodeps --ignorearch --install
	package "$name.tar.gz" "/opt/$name/kelpie" tar -C /opt -xzf

	quietly load docker load --input "$dist/$image"
	at_end "docker rmi kelpie:$version-$1 >/dev/null"
	if [ "$1" = amd64 ]; then
		beside_redis "kelpie:$version-$1"
	else
		beside_redis --platform "linux/$1" --entrypoint /qemu "kelpie:$version-$1" /kelpie node
	fi
	run_job "$image" "${emulator[@]}" /kelpie
}

# same_binary OS ARCH CPU-OF-NPM END-OF-WHEEL checks the platform of the binary for pip, and
# that npm and the tarball have the same one. No tarball is built for macOS on amd64.
same_binary() {
	local binary=$own/kelpie name=kelpie-$version-$1-$2
	unzip -p "$dist/kelpie_server-$version"-*$4.whl '*.data/scripts/kelpie' >"$binary"
	chmod +x "$binary"
	[ "$(go version -m "$binary" | grep -cE "GOOS=$1\$|GOARCH=$2\$")" -eq 2 ] || fail "the wheel for $1 on $2 has the binary of another platform"
	tar -xzOf "$dist/kelpiehq-server-$1-$3-$version.tgz" package/kelpie | cmp - "$binary"
	[ "$1-$2" = darwin-amd64 ] || tar -xzOf "$dist/$name.tar.gz" "$name/kelpie" | cmp - "$binary"
}

[ "$(uname -sm)" = "Linux x86_64" ] || fail "this needs Linux on amd64"
tools jq:jq unzip:unzip qemu-aarch64-static:qemu-user-static
qemu=$(command -v qemu-aarch64-static)
(cd "$dist" && sha256sum --check --quiet SHA256SUMS)

same_binary linux amd64 x64 'linux*x86_64'
same_binary linux arm64 arm64 aarch64
same_binary darwin amd64 x64 'macosx*x86_64'
same_binary darwin arm64 arm64 arm64
say "on each platform, pip, npm and the tarball have the same binary"

KELPIE_TEST_DIST=$dist GOTEST_STRICT=1 quietly first-job sh .ci/test.sh -count=1 -run TestFiveStepsRunAFirstJob ./deploy/package/wrap
say "the clients and the server for pip and npm have run a job"

engine
machine=$(machine rpm)
linux amd64 x86_64
linux arm64 aarch64
