# Kelpie. Plain make: nothing here needs more than GNU make 3.81 and POSIX tools.

STATICCHECK = honnef.co/go/tools/cmd/staticcheck@v0.8.2
ACTIONLINT = github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
MODULES = . test/bench tools/asynq-mover test/kubernetes

help: ## list the targets
	@echo "make TARGET:"
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/\1@\2/p' Makefile | awk -F@ '{ printf "  %-16s %s\n", $$1, $$2 }'

build: need-go ## build bin/kelpie
	CGO_ENABLED=0 go build -o bin/kelpie ./cmd/kelpie

asynq-mover: need-go ## build bin/asynq-mover, which moves waiting tasks from asynq
	CGO_ENABLED=0 go build -C tools/asynq-mover -o ../../bin/asynq-mover .

dev: need-go ## a server for development, with the dashboard (ARGS="--help")
	@sh .ci/quick-build.sh
	@exec .cache/quick/kelpie dev $(ARGS)

demo: need-go ## three nodes, real webhooks, two kill -9, nothing lost (ARGS="--json")
	@sh .ci/quick-build.sh
	@exec .cache/quick/kelpie demo $(ARGS)

test: need-go ## the quick tests; finds or installs a Redis (NO_INSTALL=1: it does not; ARGS="-short -run Name ./queue": go test with these)
	@sh .ci/test.sh $(or $(value ARGS),quick)

test-stalls: need-go ## the quick tests, while they and their Redis servers are frozen at random (Linux; ARGS as for make test)
	@GOTEST_STALLS=$${KELPIE_TEST_SEED:-1} sh .ci/test.sh $(or $(value ARGS),quick) -count=1

test-all: need-go ## the slow Go tests too, with the race detector where it works, over 20 minutes (KELPIE_TEST_LONG=1: full sizes)
	@RACE=$${RACE:-auto} sh .ci/test.sh -timeout 30m $(or $(value ARGS),./...)

race: need-go ## the same, and insists on the race detector
	@RACE=1 sh .ci/test.sh -timeout 30m $(or $(value ARGS),./...)

test-engines: need-go ## the script suite and a short chaos run on Redis 8.0 and Valkey 8.1, fetched beside (Debian; ARGS=redis-8 or valkey-8: one of them)
	@sh .ci/engines-test.sh $(ARGS)

test-clients: need-go ## the clients for Python and TypeScript: linters, types, tests, the installed packages (ARGS="lint python": these steps)
	@sh .ci/clients.sh test $(ARGS)

test-outbox: need-go ## the outbox on SQLite and the installed PostgreSQL, MariaDB, PgBouncer and the MySQL at KELPIE_TEST_MYSQLD: suite, planted bugs, crashes (Linux; KELPIE_TEST_LONG=1: full size)
	@KELPIE_TEST_OUTBOX=1 sh .ci/test.sh -timeout 30m $(ARGS) ./cmd/kelpie/internal/databases/outboxtest ./test/examples/river ./test/examples/idempotency

# Runs a go command in each module, also after a failure. Without cgo, as kelpie is built.
in_modules = code=0; for module in $(MODULES); do (cd $$module && CGO_ENABLED=0 $(1)) || code=1; done; exit $$code

# Runs a linter with the flags of make test, so that both use the same compiled packages. The
# second call sees the file that the tag leaves out.
go_linter = . .ci/quick.sh; quick_flags; export GOGC=400; ($(call in_modules,$(1) -tags nocontainer ./...)) && CGO_ENABLED=0 $(1) ./chaos/redistest

lint: need-go ## gofmt, vet, a build for Windows, staticcheck, shellcheck and actionlint
	@$(MAKE) --no-print-directory -k lint-format lint-vet lint-windows lint-staticcheck lint-scripts lint-workflows

# The gofmt on the PATH may belong to another Go than the one that GOTOOLCHAIN or go.mod selects.
GOFMT = "$$(go env GOROOT)/bin/gofmt"
lint-format:
	@! $(GOFMT) -l $$(git ls-files -co --exclude-standard '*.go') | sed 's/$$/:1: run make fmt/' | grep .

lint-vet:
	@$(call go_linter,go vet)

# The packages that applications import compile for Windows. Their tests and the command do not.
lint-windows:
	@GOOS=windows go build ./queue/... ./node ./node/command ./node/dashboard ./node/webhook ./cluster/... ./lock ./sweeper

# ST1005 is off: Redis is a name, and keeps its capital in errors.
CHECKS = inherit,-ST1005
lint-staticcheck:
	@CGO_ENABLED=0 GOBIN="$(CURDIR)/.cache/bin" go install $(STATICCHECK)
	@$(call go_linter,"$(CURDIR)/.cache/bin/staticcheck" -checks $(CHECKS))

lint-scripts:
	@if command -v shellcheck >/dev/null; then shellcheck --external-sources --severity warning --format gcc $$(git grep -lE '^#(!/.*sh$$| shellcheck shell=)' -- .ci cmd/kelpie/internal deploy chaos examples internal); fi

lint-workflows:
	@CGO_ENABLED=0 go run $(ACTIONLINT)

lint-macos: need-go ## vet for macOS on arm64
	@$(call in_modules,GOOS=darwin GOARCH=arm64 go vet ./...)

vulncheck: need-go ## look for known vulnerabilities in the Go dependencies; needs the network
	@$(call in_modules,go run golang.org/x/vuln/cmd/govulncheck@latest ./...)

fmt: need-go ## format the Go files
	$(GOFMT) -w $$(git ls-files '*.go')

bench: need-go ## the benchmarks, each beside its reference (ARGS="-benchtime 5s")
	@sh .ci/test.sh -run '^$$' -bench . $(ARGS) ./...

bench-peers: need-go ## other queues beside Kelpie, and the ratios, 75 minutes (ARGS="-quick", "-runs 5 drain enqueue" or "network")
	@sh .ci/peers.sh $(ARGS)

bench-clients: need-go ## Celery and BullMQ beside the clients, 4 to 8 minutes (Linux; ARGS=--memory: is a worker's memory flat? ARGS="--flow 100000": a batch with a callback; ARGS="--chains 2000": small flows)
	@sh .ci/clients.sh bench $(ARGS)

bench-check: need-go ## the tests of test/bench, a module of its own: nothing else needs the peers
	@sh .ci/test.sh -C test/bench ./...

mover-check: asynq-mover ## the same for tools/asynq-mover
	@sh .ci/test.sh -C tools/asynq-mover ./...

manifest-check: build ## the Kubernetes manifest of docs/production/containers.md: its fields, and its node and worker as plain processes
	@sh .ci/test.sh -C test/kubernetes ./...

bench-growth: need-go ## a table of speed by batch size, workers, nodes, RTT ..., 12 minutes (ARGS="workers rtt")
	@sh .ci/growth.sh $(ARGS)

chaos: need-go ## kill -9 until 15 have hit running jobs, 5 nodes, 20,000 jobs (ARGS="--seed 7")
	@sh .ci/chaos.sh kills $(ARGS)

chaos-short: need-go ## faults of all kinds, two minutes (ARGS="--seed 7 --report DIR")
	@sh .ci/chaos.sh mixed $(ARGS)

test-cluster: need-go ## the tests of queue, node and sweeper on a Redis Cluster (ARGS="-short")
	@KELPIE_TEST_CLUSTER=1 sh .ci/test.sh $(ARGS) ./queue ./node ./node/internal/session ./sweeper

soak: need-go ## all features for an hour; fails if Redis or a node keeps growing (ARGS="--duration 8h")
	@sh .ci/chaos.sh soak $(ARGS)

chaos-selftest: need-go ## each planted bug must be found, and a sound build pass (ARGS="-some 6")
	@sh .ci/chaos.sh selftest $(ARGS)

model: ## search the Promela models with spin (ARGS="--short", or a name)
	@sh test/model/search.sh $(ARGS)

packages: need-go ## .deb, .rpm, tarballs and the server for pip and npm in dist/, the same bytes for the same commit (ARGS='--only "deb amd64"' or '--only "server here"')
	@sh .ci/packages.sh build $(ARGS)

clients: ## the wheel and the npm tarball of the clients in dist/ (ARGS=python or typescript: only that one)
	@sh .ci/clients.sh build $(ARGS)

test-packages: need-go ## build them twice, compare them, install, upgrade and remove one (root on Debian, or Docker, rpm and lintian)
	@.ci/packages-check.sh

release-check: need-go ## rehearse a release without the uploads: build all files, install each, and run a job with it (root on Debian)
	@.ci/release-check.sh

release-guard: need-go ## on the tag of a release: record what later versions must keep, and raise the number (ARGS=minor or patch)
	@.ci/release-guard.sh $(ARGS)

test-compose: need-go ## bring up compose.yaml without pulling images, and run a job there (root on Debian, or Docker)
	@.ci/container.sh

test-upgrade: need-go ## replace nodes of the last release one by one, under load and with kills, and back
	@.ci/upgrade.sh
	@.ci/upgrade.sh --sentinels

test-deploy: need-go ## the package on three hosts with systemd, under load: restarts, kills, cuts, outages (root on Debian, or Docker)
	@.ci/deploy.sh $(ARGS)

test-deploy-full: need-go ## the same with five rounds of restarts and outages of their full length
	@.ci/deploy.sh -full $(ARGS)

need-go:
	@sh .ci/go.sh

.PHONY: help build asynq-mover mover-check manifest-check dev demo test test-stalls test-all race lint lint-format lint-vet lint-windows lint-staticcheck lint-scripts lint-workflows vulncheck lint-macos fmt bench bench-check bench-peers bench-growth chaos chaos-short soak chaos-selftest model packages test-packages release-check release-guard test-cluster test-compose test-upgrade test-deploy test-deploy-full test-engines clients test-clients test-outbox bench-clients need-go
