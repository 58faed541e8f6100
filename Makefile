# Kelpie. Plain make: nothing here needs more than GNU make 3.81 and POSIX tools.

STATICCHECK = honnef.co/go/tools/cmd/staticcheck@v0.8.2

help: ## list the targets
	@echo "make TARGET:"
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/\1@\2/p' Makefile | awk -F@ '{ printf "  %-16s %s\n", $$1, $$2 }'

build: need-go ## build bin/kelpie
	CGO_ENABLED=0 go build -o bin/kelpie ./cmd/kelpie

asynq-mover: need-go ## build bin/asynq-mover, which moves waiting tasks from asynq
	CGO_ENABLED=0 go build -C tools/asynq-mover -o ../../bin/asynq-mover .

demo: need-go ## three nodes, real webhooks, two kill -9, nothing lost (ARGS="--json")
	@sh .ci/demo-build.sh
	@exec .cache/demo/kelpie demo $(ARGS)

test: need-go ## the quick tests; finds or installs a Redis (NO_INSTALL=1: it does not; ARGS="./queue": go test ./queue)
	@sh .ci/test.sh $(or $(ARGS),quick)

test-all: need-go ## all tests, with the race detector where it works, over 20 minutes (KELPIE_TEST_LONG=1: full sizes)
	@sh .ci/test.sh $(ARGS)

race: need-go ## the same, and insists on the race detector
	@RACE=1 sh .ci/test.sh $(ARGS)

test-engines: need-go ## the script suite and a short chaos run on Redis 8.0 and Valkey 8.1, fetched beside (Debian; ARGS=redis-8 or valkey-8: one of them)
	@sh .ci/engines-test.sh $(ARGS)

test-clients: need-go ## the clients for Python and TypeScript: linters, types, tests, the installed packages (ARGS="lint python": these steps)
	@sh .ci/clients.sh test $(ARGS)

test-outbox: need-go ## the outbox on SQLite and the installed PostgreSQL, MariaDB, PgBouncer and the MySQL at KELPIE_TEST_MYSQLD: suite, planted bugs, crashes (Linux; KELPIE_TEST_LONG=1: full size)
	@KELPIE_TEST_OUTBOX=1 RACE=$${RACE:-0} sh .ci/test.sh -count=1 -timeout 30m $(ARGS) ./cmd/kelpie/internal/databases/outboxtest ./examples/rivertest ./examples/idempotencytest

# Without cgo, as kelpie is built: what is compiled here is then compiled for all.
lint: need-go ## vet, staticcheck, gofmt, the house rules
	CGO_ENABLED=0 go vet ./...
	CGO_ENABLED=0 go run $(STATICCHECK) -checks inherit,-ST1005 ./... # Redis is a name and keeps its capital in errors
	@files=`gofmt -l $$(git ls-files '*.go')` && test -z "$$files" || { echo "make fmt is needed:" $$files; exit 1; }
	CGO_ENABLED=0 go test ./chaos/house
	@if command -v shellcheck >/dev/null; then shellcheck --external-sources --severity warning $$(git grep -l '^#!/.*sh$$' -- .ci deploy chaos examples); fi

lint-macos: need-go ## vet for macOS on arm64
	GOOS=darwin GOARCH=arm64 CGO_ENABLED=0 go vet ./...

fmt: need-go ## format the Go files
	gofmt -w $$(git ls-files '*.go')

bench: need-go ## the benchmarks, each beside its reference (ARGS="-benchtime 5s")
	@sh .ci/test.sh -run '^$$' -bench . $(ARGS) ./...

bench-peers: need-go ## asynq and River beside Kelpie, and the ratios, 40 minutes (ARGS="-quick" or "-runs 5 drain enqueue")
	@sh .ci/peers.sh $(ARGS)

bench-clients: need-go ## Celery and BullMQ beside the clients, 4 to 8 minutes (Linux; ARGS=--memory: is a worker's memory flat? ARGS="--flow 100000": a batch with a callback)
	@sh .ci/clients.sh bench $(ARGS)

bench-check: need-go ## vet, staticcheck and tests of chaos/bench, a module of its own: nothing else needs the peers
	@sh .ci/peers.sh check chaos/bench

mover-check: asynq-mover ## the same for tools/asynq-mover
	@sh .ci/peers.sh check tools/asynq-mover

bench-growth: need-go ## a table of speed by batch size, workers, nodes, RTT ..., 12 minutes (ARGS="workers rtt")
	@sh .ci/growth.sh $(ARGS)

chaos: need-go ## kill -9 until 15 have hit running jobs, 5 nodes, 20,000 jobs (ARGS="--seed 7")
	@sh .ci/chaos.sh kills $(ARGS)

chaos-short: need-go ## faults of all kinds, two minutes (ARGS="--seed 7 --report DIR")
	@sh .ci/chaos.sh mixed $(ARGS)

test-cluster: need-go ## the tests of queue, node and sweeper on a Redis Cluster (ARGS="-short")
	@KELPIE_TEST_CLUSTER=1 sh .ci/test.sh $(ARGS) ./queue ./node ./sweeper

soak: need-go ## all features for an hour; fails if Redis or a node keeps growing (ARGS="--duration 8h")
	@sh .ci/chaos.sh soak $(ARGS)

chaos-selftest: need-go ## each planted bug must be found, and a sound build pass (ARGS="-some 6")
	@sh .ci/chaos.sh selftest $(ARGS)

model: ## search the Promela models with spin (ARGS="--short", or a name)
	@sh chaos/model/search.sh $(ARGS)

packages: need-go ## .deb, .rpm, tarballs and the server for pip and npm in dist/, the same bytes for the same commit (ARGS='--only "deb amd64"' or '--only "server here"')
	@sh .ci/packages.sh build $(ARGS)

clients: ## the wheel and the npm tarball of the clients in dist/ (ARGS=python or typescript: only that one)
	@sh .ci/clients.sh build $(ARGS)

test-packages: need-go ## build them twice, compare them, install, upgrade and remove one (root on Debian, or Docker, rpm and lintian)
	@.ci/packages-check.sh

test-compose: need-go ## bring up compose.yaml without pulling images, and run a job there (root on Debian, or Docker)
	@.ci/container.sh

test-upgrade: need-go ## replace nodes of the last release one by one, under load and with kills, and back
	@.ci/upgrade.sh

test-deploy: need-go ## the package on three hosts with systemd, under load: restarts, kills, cuts, outages (root on Debian, or Docker)
	@.ci/deploy.sh $(ARGS)

test-deploy-full: need-go ## the same with five rounds of restarts and outages of their full length
	@.ci/deploy.sh -full $(ARGS)

need-go:
	@sh .ci/go.sh

.PHONY: help build asynq-mover mover-check demo test test-all race lint lint-macos fmt bench bench-check bench-peers bench-growth chaos chaos-short soak chaos-selftest model packages test-packages test-cluster test-compose test-upgrade test-deploy test-deploy-full test-engines clients test-clients test-outbox bench-clients need-go
