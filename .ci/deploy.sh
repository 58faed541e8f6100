#!/usr/bin/env bash
# make test-deploy and make test-deploy-full: brings what test/hosts needs and
# runs it, as root on Debian, or where Docker is.
#
#   .ci/deploy.sh FLAGS OF test/hosts
set -euo pipefail
cd "$(dirname "$0")/.."
source .ci/engine.sh

# package VERSION TREE prints the path of a .deb for this machine.
package() {
	local to=$own/$1
	rm -rf "$to"
	quietly "package-$1" sh "$2/.ci/packages.sh" build --only "deb $(dpkg --print-architecture)" --version "$1" --to "$to" || return
	ls "$to"/*.deb
}

# released prints the path of a .deb of the release that users run.
released() {
	local tree=$own/release
	rm -rf "$tree" && mkdir -p "$tree/.cache" && sh .ci/released.sh source "$tree" && cp -R .cache/nfpm-* "$tree/.cache" &&
		package 9.0.0 "$tree" && rm -rf "$tree"
}

tools ssh:openssh-client
[[ " $* " != *" -full "* ]] || tools ansible-playbook:ansible
sh .ci/go.sh
engine
host=$(machine)
say "a Docker engine, and the image of a host"
current=$(package 9.0.1 .)
previous='' previous_source='' client=''
case " $* " in
*" -three failovers "* | *" -three production "* | *" -three secure "* | *" -three upgrade "*)
	case " $* " in *" secure "* | *" upgrade "*) previous=$(released) ;; esac
	if [[ " $* " == *" upgrade "* ]]; then
		previous_source=$own/last
		rm -rf "$previous_source"
		sh .ci/released.sh source "$previous_source"
		quietly last-client sh "$previous_source/.ci/clients.sh" build typescript
	fi
	quietly client sh .ci/clients.sh build typescript
	client=$(ls -t "$PWD"/dist/kelpiehq-client-*.tgz | head -n 1) ;;
*" -three keeper "* | *" -three hazards "* | *" -three commands "* | *" -three interrupts "* | *" -three settings "* | *" -three cron "* | *" -three outage "*) previous=$(released) ;;
*" -three "*) ;;
*)
	say "tests whose Redis is a container"
	KELPIE_TEST_BACKEND=container KELPIE_TEST_IMAGE=$host CGO_ENABLED=0 go test -count=1 -p 1 ./chaos/redistest ./lock
	previous=$(released) ;;
esac
say "the packages"
GOTEST_REPEAT=".ci/deploy.sh $*" sh .ci/test.sh -v -timeout 60m ./test/hosts -image "$host" -package "$current" -previous "$previous" -previous-source "$previous_source" -client "$client" "$@"
