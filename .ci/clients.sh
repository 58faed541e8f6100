#!/bin/sh
# Builds, tests and measures the clients for Python and TypeScript.
#
#   build [NAME]    make clients: the wheel and the tarball in dist/, or only that of python or typescript
#   test [STEP...]  make test-clients: lint, python, typescript and conformance, or some of them.
#                   The steps django, django-example, nestjs, proxies, own-apps, old-clients and old-nodes run only if they are named
#   record          after a release: adds its new names and signatures to the lists that the tests keep
#   bench [ARGS...] make bench-clients: runs clients/bench/compare.py
#
# The tools go into .cache, in the versions of clients/requirements.txt and the lock files.
# All else happens in a temporary folder outside of the checkout.
set -eu
cd "$(dirname "$0")/.."
root=$PWD

# The outcome must not hang on the caller's settings.
for name in $(env | sed -nE 's/^((KELPIE_|OTEL_|TRACEPARENT|PYTHON|MYPY|NODE_PATH)[A-Za-z0-9_]*)=.*/\1/p'); do
	case $name in KELPIE_TEST_*) ;; *) unset "$name" ;; esac
done
export KELPIE_CONFIG=off PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_ROOT_USER_ACTION=ignore
export npm_config_audit=false npm_config_fund=false npm_config_update_notifier=false npm_config_loglevel=error

fail() { echo "clients: $*" >&2; exit 1; }
has() { command -v "$1" >/dev/null; }

# cached NAME FILE... prints a folder in .cache whose name changes with these files.
cached() {
	name=$1 && shift
	echo "$root/.cache/clients/$name-$(cat "$@" | cksum | cut -d' ' -f1)"
}

# by_pip and by_micromamba FOLDER REQUIREMENTS VERSION install tools for that version of Python.
by_pip() {
	python3 -c "import sys; sys.exit(sys.version_info < (3, ${3#3.}) and 'python3 is older than $3')" &&
		python3 -m venv "$1" && "$1/bin/pip" install --quiet --retries 1 --requirement "$2"
}

by_micromamba() {
	# shellcheck disable=SC2046 # a list of words
	micromamba create --yes --prefix "$1" --override-channels --channel conda-forge "python=$3" \
		$(sed -E -e '/^(#|$)/d' -e 's/^.*(==[^ ]*) # (.*)/\2\1/' "$2")
}

# python_folder NAME REQUIREMENTS VERSION sets $folder to an environment with these packages.
python_folder() {
	folder=$(cached "$1" "$2")
	[ ! -e "$folder/ready" ] || return 0
	echo "Installing the Python tools into $folder"
	for way in by_pip by_micromamba; do
		rm -rf "$folder"
		if "$way" "$folder" "$2" "$3" >>"$work/tools.log" 2>&1; then
			touch "$folder/ready"
			return
		fi
	done
	cat "$work/tools.log" >&2
	fail "cannot install $2. This needs Python $3 or later with venv and a package index for pip, or micromamba with conda-forge."
}

# python_tools sets $tools to the folder with python, ruff and the others.
python_tools() {
	python_folder python clients/requirements.txt 3.10
	tools=$folder/bin
}

# django_tools sets $django_tools to the folder with a python that has Django 6.
django_tools() {
	python_folder django "$root/clients/requirements-django.txt" 3.12
	django_tools=$folder/bin
}

# node_folder PROJECT sets $folder to a folder with the node_modules of this path.
node_folder() {
	has node && has npm || fail "Node.js 20.19 or later and npm are needed"
	folder=$(cached "${1##*/}" "$1/package-lock.json")
	[ ! -e "$folder/ready" ] || return 0
	echo "Installing the npm packages of $1 into $folder"
	mkdir -p "$folder"
	cp "$1/package.json" "$1/package-lock.json" "$folder"
	(cd "$folder" && npm ci --ignore-scripts --include=dev) || fail "npm cannot install $1/package-lock.json"
	touch "$folder/ready"
}

# node_tools PROJECT gives the copy of clients/PROJECT its node_modules.
node_tools() {
	node_folder "clients/$1"
	ln -s "$folder/node_modules" "$src/clients/$1/node_modules"
}

# copy_source leaves out the files of earlier builds.
copy_source() {
	mkdir -p "$src" "$work/dist" .cache/clients
	tar -cf - --exclude node_modules --exclude dist --exclude __pycache__ --exclude '.*_cache' --exclude .venv clients docs examples/python examples/typescript examples/nestjs/src examples/nestjs/test LICENSE README.md | tar -xf - -C "$src"
}

# pack_python and pack_typescript put a package into $work/dist. Without $tools, the first
# installs only the tools that build a wheel.
pack_python() {
	if [ -z "$tools" ]; then
		grep -E '^(build|hatchling)==' clients/requirements.txt >"$work/requirements-wheel.txt"
		python_folder wheel "$work/requirements-wheel.txt" 3.10
	fi
	"${tools:-$folder/bin}/python" -m build --no-isolation --wheel --outdir "$work/dist" "$src/clients/python" >"$work/build.log" 2>&1 || fail "$(cat "$work/build.log")"
}

pack_typescript() {
	node_tools typescript
	(cd "$src/clients/typescript" && npm run build && npm pack --ignore-scripts --pack-destination "$work/dist") >"$work/build.log" 2>&1 || fail "$(cat "$work/build.log")"
}

# build makes both packages, and installs the tools of their tests.
build() {
	copy_source
	python_tools
	pack_python
	pack_typescript
}

# install puts the packages into empty projects, builds kelpie and finds a Redis.
install() {
	export KELPIE_TEST_PYTHON="$work/venv/bin/python" KELPIE_TEST_TYPESCRIPT="$work/npm"
	"$tools/python" -m venv --without-pip "$work/venv"
	"$tools/pip" --python "$KELPIE_TEST_PYTHON" install --quiet --no-index "$work"/dist/*.whl
	mkdir "$KELPIE_TEST_TYPESCRIPT"
	(cd "$KELPIE_TEST_TYPESCRIPT" && echo '{"type":"module"}' >package.json && npm install --silent --offline "$work"/dist/*.tgz)
	ln -s "$src/clients/typescript/node_modules/node-sqlite3-wasm" "$KELPIE_TEST_TYPESCRIPT/node_modules" # for the driver
	for tool in .bin/tsc @types; do ln -s "$src/clients/typescript/node_modules/$tool" "$KELPIE_TEST_TYPESCRIPT/node_modules/$tool"; done # for the example

	if [ -z "${KELPIE_TEST_BINARY:-}" ]; then
		export KELPIE_TEST_BINARY="$root/bin/kelpie"
		CGO_ENABLED=0 go build -o "$KELPIE_TEST_BINARY" ./cmd/kelpie
	fi
	export KELPIE_TEST_BACKEND=process
	found=$(KELPIE_TEST_FOR=clients sh chaos/redistest/find.sh)
	export KELPIE_TEST_REDIS="${found#process }"
	PATH=$(dirname "$KELPIE_TEST_REDIS"):$PATH
}

# The settings of each package also hold for the drivers, the benchmark and the examples.
step_lint() {
	cd "$src/clients/python"
	"$tools/ruff" check --config pyproject.toml ..
	"$tools/ruff" format --config pyproject.toml --diff ..
	"$tools/mypy" --cache-dir "$root/.cache/clients/mypy" src tests ../conformance/driver.py ../bench/compare.py ../bench/with_kelpie.py
	cd ../typescript
	node_modules/.bin/biome ci --error-on-warnings --config-path . ../conformance/*.mjs ../bench/*.mjs
	npm run --silent lint
	cd "$src/examples/python"
	"$tools/ruff" check --config ../../clients/python/pyproject.toml .
	"$tools/ruff" format --config ../../clients/python/pyproject.toml --diff .
	"$tools/mypy" --strict --python-executable "$KELPIE_TEST_PYTHON" .
	cd ../typescript
	../../clients/typescript/node_modules/.bin/biome ci --error-on-warnings --config-path ../../clients/typescript .
	ln -s "$KELPIE_TEST_TYPESCRIPT/node_modules" .
	node_modules/.bin/tsc --noEmit
}

# no_skips COMMAND... fails if a test skips itself: install has provided all that they need.
no_skips() {
	"$@" >"$work/tests.log" 2>&1 || fail "$(cat "$work/tests.log")"
	! grep -E '^ *--- SKIP|^SKIPPED|# SKIP' "$work/tests.log" || fail "a test was skipped"
	tail -n 1 "$work/tests.log"
}

# The tests of the packages also run the examples, with the installed wheel and tarball.
step_python() {
	cd "$src/clients/python"
	no_skips env PYTHONPATH="$(echo "$work"/venv/lib/python3*/site-packages)" "$tools/pytest" --quiet -ra
}
# The step python runs the tests of kelpie.django with Django 5. Here they run with Django 6.
step_django() {
	django_tools
	cd "$src/clients/python"
	"$django_tools/python" -m mypy --cache-dir "$root/.cache/clients/mypy-django" src/kelpie/django
	no_skips env PYTHONPATH="$(echo "$work"/venv/lib/python3*/site-packages)" "$django_tools/python" -m pytest --quiet -ra tests/test_django*.py tests/django6_*.py tests/test_fixture.py
}
# The tests of the example mostly wait, so four run at a time. They need PostgreSQL and curl.
step_django_example() {
	django_tools
	PYTHONPATH=$(echo "$work"/venv/lib/python3*/site-packages)
	export PYTHONPATH KELPIE_TEST_DJANGO="$django_tools/python"
	cd examples/django
	"$tools/ruff" check --no-cache .
	"$tools/ruff" format --no-cache --diff .
	"$django_tools/python" -m mypy --strict --cache-dir "$root/.cache/clients/mypy-django-example" .
	cd "$root"
	no_skips env RACE=0 sh .ci/test.sh -count=1 -v -parallel 4 ./examples/djangotest
	grep '^--- PASS' "$work/tests.log"
}
step_typescript() {
	node_tools commonjs
	cd "$src/clients/typescript"
	no_skips npm test --silent
}

conformance() { no_skips env RACE=0 sh .ci/test.sh -count=1 -v "$@" ./clients/conformance; }
step_conformance() { conformance -skip 'BehindAProxy|Row34|Row36|Row38'; }
step_proxies() { conformance -run BehindAProxy; } # needs nginx and haproxy on the PATH

# Chaos runs of the examples. They mostly wait, so four run at a time. The shop needs curl and sqlite3.
step_own_apps() {
	no_skips env RACE=0 sh .ci/test.sh -count=1 -v -parallel 4 ./examples/chaostest
	grep '^ *--- PASS: .*/' "$work/tests.log"
}

# Builds a copy of examples/nestjs with the tarball, and runs it. It needs PostgreSQL.
step_nestjs() {
	node_folder examples/nestjs
	export KELPIE_TEST_NESTJS="$work/nestjs"
	tar -cf - -C examples --exclude node_modules --exclude dist --exclude 'chaos-app-*' nestjs | tar -xf - -C "$work"
	cp -R "$folder/node_modules" "$KELPIE_TEST_NESTJS"
	cd "$KELPIE_TEST_NESTJS"
	"$src/clients/typescript/node_modules/.bin/biome" ci --error-on-warnings .
	npm install --offline --no-save --ignore-scripts "$work"/dist/*.tgz
	npm run --silent build
	cd "$root"
	no_skips env RACE=0 sh .ci/test.sh -count=1 -v -parallel 3 ./examples/nestjstest
	grep '^--- PASS' "$work/tests.log"
}

# The next two steps run the conformance suite of the last release, which uses nothing newer.
enter_release() {
	release=$root/.cache/release # always the same path, since installed Python tools remember theirs
	rm -rf "$release"
	sh .ci/released.sh source "$release"
	mkdir "$release/.cache"
	ln -s "$root/.cache/clients" "$release/.cache"
	cd "$release"
}

# The packages of that release, which its own script builds, with nodes of this tree.
step_old_clients() {
	enter_release
	sh .ci/clients.sh test conformance
}

# The packages of this tree with nodes of that release. In 1.4 three tests expect that a worker keeps
# a job for as long as it cannot start it. Rule 25 gives it back, so these come from this tree.
# Rules 34, 36 and 38 are about nodes of 1.4 beside a new one.
step_old_nodes() {
	KELPIE_TEST_BINARY_1_4=$(sh .ci/released.sh binary 6c808f9)
	export KELPIE_TEST_BINARY_1_4
	conformance -run 'Row34|Row36|Row38'
	KELPIE_TEST_BINARY=$(sh .ci/released.sh binary)
	changed='Row10ANewAttemptStartsAfterTheOldOne|Row14AStopReleasesJobsThatHaveNotStarted|CallsKeepTheLimitsOfTheNode'
	conformance -run "$changed"
	enter_release
	conformance -skip "$changed"
}

function_of() { echo "step_$1" | tr - _; }

work=$(mktemp -d)
src=$work/src tools=''
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
command=${1:-}
[ $# -eq 0 ] || shift

case $command in
build)
	[ $# -gt 0 ] || set -- python typescript
	for client; do has "pack_$client" || fail "there is no client \"$client\": choose python or typescript"; done
	copy_source
	for client; do "pack_$client"; done
	mkdir -p dist
	for file in "$work"/dist/*; do
		name=${file##*/}
		rm -f "dist/${name%%-[0-9]*}"-[0-9]* # other versions
		cp "$file" dist
	done
	(cd "$work" && ls dist/*) ;;
test)
	[ $# -gt 0 ] || set -- lint python typescript conformance
	for step; do has "$(function_of "$step")" || fail "there is no step \"$step\": choose from lint, python, typescript, conformance, django, django-example, nestjs, proxies, own-apps, old-clients and old-nodes"; done
	build
	install
	for step; do
		echo "--- clients: $step"
		began=$(date +%s)
		("$(function_of "$step")")
		echo "--- clients: $step took $(($(date +%s) - began)) s"
	done ;;
record)
	build
	"$tools/python" "$src/clients/python/tests/public_api.py" >>clients/python/tests/released_api.txt
	(cd "$src/clients/typescript" && node_modules/.bin/tsc -p test >&2 && node build/public-api.js) >>clients/typescript/test/released-api.txt ;;
bench)
	build
	install
	node_tools bench
	"$tools/python" "$src/clients/bench/compare.py" "$@" ;;
*) fail "what to do: build [NAME], test [STEP...], record or bench [ARGS...]" ;;
esac
