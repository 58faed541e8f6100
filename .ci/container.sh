#!/usr/bin/env bash
# make test-compose: brings up compose.yaml as it stands, runs a job, looks whether
# Prometheus sees the nodes, starts the worker as deploy/README.md says, restarts each node
# under load, kills Redis, and stops the worker and the nodes. Pulls nothing: kelpie
# is compiled here and becomes an image by the last stage of the Dockerfile, and for
# images that the engine does not have Debian's packages stand in.
set -euo pipefail
cd "$(dirname "$0")/.."
source .ci/engine.sh

compose() { if docker compose version >/dev/null 2>&1; then docker compose "$@"; else docker-compose "$@"; fi; }
kelpie() { docker exec "$node" /kelpie "$@"; } # much quicker than compose exec

# await WHAT COMMAND...: up to a minute.
await() {
	for _ in $(seq 120); do
		! "${@:2}" >/dev/null 2>&1 || { say "$1"; return 0; }
		sleep 0.5
	done
	compose ps
	compose logs --tail 20
	fail "in vain for a minute: $1"
}

# stand_in IMAGE DOCKERFILE makes an image that is not there, until the end.
stand_in() {
	! docker image inspect "$1" >/dev/null 2>&1 || return 0
	DOCKER_BUILDKIT=0 quietly stand-in docker build --tag "$1" - <<<"FROM $machine"$'\n'"$2"
	at_end "docker rmi '$1' >/dev/null"
}

named() { sed -n "s,^ *image: \($1:.*\),\1,p" compose.yaml; }

four_nodes() { [ "$(kelpie nodes --json | grep -o '"session"' | wc -l)" -eq 4 ]; }
three_healthy() { [ "$(docker ps --quiet --filter "label=com.docker.compose.project=$COMPOSE_PROJECT_NAME" --filter health=healthy --filter label=com.docker.compose.service=node | wc -l)" -eq 3 ]; }
asks_for_token() { curl --silent --location --header 'Accept: text/html' "http://$(compose port dashboard 9746)/" | grep -q 'kelpie token new'; }
state_is() { kelpie jobs show --json "$1" | tr -d ' ' | grep -q "\"state\":\"$2\""; }
asks() { curl --silent --fail --get "http://$prometheus/api/v1/$1" --data-urlencode "$2" | grep -q "$3"; }

# drained SERVICE CODES looks at how its containers ended: 137 would be a kill at the end of the grace.
drained() {
	local codes
	codes=$(docker ps --all --quiet --filter "label=com.docker.compose.project=$COMPOSE_PROJECT_NAME" --filter "label=com.docker.compose.service=$1" | xargs docker inspect --format '{{.State.ExitCode}}' | xargs)
	[ "$codes" = "$2" ] || fail "the service $1 ended with $codes"
}

# enter_copy changes to a copy of the files that compose.yaml mounts, since the manual adds tokens there.
enter_copy() {
	rm -rf "$own/clone"
	mkdir "$own/clone"
	cp -R --parents compose.yaml deploy examples/python clients/python/src "$own/clone"
	cd "$own/clone"
}

# follow N runs block N, from 1, of the section "Containers".
follow() {
	eval "$(sed -n '/^## Containers/,$p' deploy/README.md | awk -v n="$1" '/^```/ { fences++; next } fences == 2 * n - 1' |
		sed 's/docker compose/compose/; s/--build/--no-build/')"
}

# restart_under_load stops each node in turn, while a web server enqueues and waits for the results.
restart_under_load() {
	local each load
	docker exec --env "KELPIE_TOKEN=$WEB_TOKEN" "$worker" python3 -u -c '
import jobs, os
while not os.path.exists("enough"):
    for job in [jobs.issue_ticket.enqueue(order) for order in range(5)]:
        print(job.result(timeout=60))' >"$own/results" &
	load=$!
	await "the load runs" results_over 0
	for each in $(compose ps --quiet node); do
		quietly stop docker stop "$each"
		await "jobs complete while a node is stopped" results_over $(($(wc -l <"$own/results") + 10))
		quietly up docker start "$each"
	done
	docker exec "$worker" touch enough
	wait "$load" || fail "an enqueue or a job has failed"
}
results_over() { [ "$(wc -l <"$own/results")" -gt "$1" ]; }

tools curl:curl openssl:openssl
docker compose version >/dev/null 2>&1 || tools docker-compose:docker-compose
sh .ci/go.sh
engine
# beside a cluster that somebody runs here, with receivers in containers
export COMPOSE_PROJECT_NAME=kelpie-test PROMETHEUS_PORT=0 DASHBOARD_PORT=0 KELPIE_WEBHOOK_ALLOW=10.0.0.0/8,172.16.0.0/12,192.168.0.0/16
! compose --env-file /dev/null config --quiet 2>/dev/null || fail "compose.yaml needs no password for Redis"
REDIS_PASSWORD=any compose config --quiet
machine=$(machine)
stand_in "$(named redis)" 'WORKDIR /data
RUN ln -s /usr/bin/env /usr/local/bin/docker-entrypoint.sh'
stand_in "$(named prom/prometheus)" 'RUN rm -rf /etc/prometheus && install -d -o nobody /prometheus
USER nobody
ENTRYPOINT ["prometheus", "--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]'
stand_in "$(named python)" 'CMD ["python3"]'
CGO_ENABLED=0 go build -trimpath -ldflags "-s -w" -o "$own/kelpie" ./cmd/kelpie
image kelpie "$own/kelpie" "$(go env GOARCH)"
say "images"

enter_copy
at_end 'quietly down compose down --volumes --timeout 1'
quietly up follow 1
node=$(compose ps --quiet node | sed -n 1p) prometheus=$(compose port prometheus 9090)
await "three nodes and the dashboard" four_nodes
compose exec -T redis env -u REDISCLI_AUTH redis-cli ping | grep NOAUTH >/dev/null || fail "Redis answers without a password"
await "the dashboard asks for a token" asks_for_token
job=$(kelpie enqueue --kind webhook --retention 1h '{"url":"http://prometheus:9090/-/healthy","method":"GET"}')
await "a job is completed" state_is "$job" completed
await "Prometheus sees the nodes" asks query 'query=sum(up{job="kelpie"})' '"3"'
await "and one copy of a queue's numbers" asks query 'query=count(kelpie_queue_jobs{job="kelpie",queue="default",state="dead"})' '"1"'
await "and knows the alerts" asks rules type=alert '"KelpieNoNodes"'
await "the engine calls the nodes healthy" three_healthy
quietly tokens follow 2
quietly result follow 3
say "the worker has run a job of the web server"
worker=$(compose ps --quiet worker)
await "the dashboard accepts its token" curl --fail --header "Authorization: Bearer $DASHBOARD_TOKEN" "http://$(compose port dashboard 9746)/v1/queues"
restart_under_load
later=$(kelpie enqueue --kind webhook --delay 1h '{"url":"http://prometheus:9090/-/healthy"}')
quietly kill compose kill redis
quietly up compose up --detach --no-build
await "a Redis that was killed has kept the jobs" state_is "$later" delayed
quietly stop compose stop worker
drained worker 0
quietly stop compose stop node
drained node "0 0 0"
say "the worker and the nodes drained"
