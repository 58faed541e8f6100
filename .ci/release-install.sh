#!/usr/bin/env bash
# Installs the files of release-build.sh outside the checkout, and runs a job with each.
# It needs Linux on amd64, where QEMU runs the programs for arm64. Those for macOS cannot run.
set -euo pipefail
cd "$(dirname "$0")/.."
source .ci/engine.sh

version=$(sh .ci/packages.sh version)
dist=$PWD/dist

# container DOCKER-RUN-ARGS... starts one without a network, and sets $box.
container() {
	box=$(docker run --detach --network none --volume "$dist:/dist:ro" --volume "$qemu:/qemu:ro" "$@")
	at_end "docker rm --force --volumes $box >/dev/null"
}

# run_job WHAT KELPIE... gives a job to the "kelpie dev" in $box, and waits for its result.
run_job() {
	local kelpie=(docker exec --env KELPIE_CONFIG=off --env KELPIE_REDIS=redis://127.0.0.1:6379 "$box" "${@:2}")
	for _ in $(seq 120); do
		! "${kelpie[@]}" nodes --wait-for 1 >/dev/null 2>&1 || break
		sleep 0.5
	done
	timeout 120 "${kelpie[@]}" enqueue --kind echo --wait '"hello"' | grep -w completed >/dev/null ||
		fail "$1 has not run a job. $(docker logs --tail 5 "$box" 2>&1)"
	"${kelpie[@]}" version --json | jq -e --arg want "$version" '.version == $want' >/dev/null || fail "$1 is not version $version"
	say "$1 has run a job"
}

# package FILE KELPIE INSTALL... installs the file on a bare Debian. INSTALL gets its path.
package() {
	container "$machine" sleep infinity
	quietly install docker exec "$box" "${@:3}" "/dist/$1"
	docker exec --detach "$box" "${emulator[@]}" "$2" dev --port 6379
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
	container --entrypoint "${emulator[0]:-/kelpie}" "kelpie:$version-$1" ${emulator[0]:+/kelpie} dev --port 6379 --http 127.0.0.1:9746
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
