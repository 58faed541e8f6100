# Three nodes, a dashboard, a persistent Redis, Prometheus, and a Python worker:
#
#   touch .env && chmod 600 .env
#   grep -q ^REDIS_PASSWORD= .env || echo "REDIS_PASSWORD=$(openssl rand -hex 24)" >> .env
#   docker compose up --detach --build
#   docker compose exec node /kelpie nodes
#   docker compose exec node /kelpie enqueue -k webhook '{"url":"https://example.org/hook","body":{"n":1}}'
#
# The worker and the dashboard need tokens: see deploy/README.md#containers.
# The dashboard is at http://127.0.0.1:9746/, and alerts are at http://127.0.0.1:9090/alerts.
# "--scale node=5" runs five nodes.
services:
  node:
    image: kelpie
    build: .
    command: node --http-tokens /deploy/compose.tokens
    scale: 3
    environment:
      KELPIE_REDIS: redis://:${REDIS_PASSWORD}@redis:6379
      # private networks that webhooks may reach, such as other containers
      KELPIE_WEBHOOK_ALLOW: ${KELPIE_WEBHOOK_ALLOW:-}
    volumes: ["./deploy:/deploy:ro"] # the folder, since a mounted file does not change when an editor replaces it
    healthcheck:
      test: [CMD, /kelpie, health] # whether the node takes jobs; Docker Compose does not restart it if not
      interval: 5s
    stop_grace_period: 45s # the drain time-out (25 s), and 15 s more
    restart: unless-stopped

  # It runs examples/python. For your application, set its image and command, such as
  # [node, worker.js], and delete working_dir, volumes and PYTHONPATH.
  worker:
    profiles: [worker] # off until it has a token
    image: python:3.13-slim
    command: [python3, -m, kelpie, worker, "jobs:app"] # no shell or npm, so that it gets SIGTERM
    working_dir: /tmp
    volumes: ["./examples/python:/app:ro", "./clients/python/src:/client:ro"]
    user: nobody
    depends_on: [node]
    environment:
      PYTHONPATH: /app:/client
      KELPIE_API: http://node:9746 # this name leads to all nodes that run
      KELPIE_TOKEN: ${WORKER_TOKEN:-}
    init: true
    stop_grace_period: 45s
    restart: unless-stopped

  dashboard: # a node that runs no jobs
    image: kelpie
    pull_policy: never # the service node builds it
    depends_on: [node]
    command: node --name dashboard --workers off --http-tokens /deploy/compose.tokens
    environment:
      KELPIE_REDIS: redis://:${REDIS_PASSWORD}@redis:6379
    ports: ["127.0.0.1:${DASHBOARD_PORT:-9746}:9746"]
    volumes: ["./deploy:/deploy:ro"]
    restart: unless-stopped

  redis:
    image: redis:8-alpine
    # Without appendonly, a restart loses all jobs, and without "appendfsync always" a crash of the
    # machine loses the newest jobs. Other policies than noeviction delete jobs when the memory is full.
    # Redis reads these settings from its input, so that the password is on no command line.
    command:
      - sh
      - -c
      - |
        exec docker-entrypoint.sh redis-server - <<END
        requirepass $$REDISCLI_AUTH
        appendonly yes
        appendfsync always
        maxmemory-policy noeviction
        END
    environment:
      REDISCLI_AUTH: ${REDIS_PASSWORD:?write a random password into .env, as the top of compose.yaml shows}
    volumes: [redis:/data]
    healthcheck:
      test: redis-cli ping | grep -q PONG
      interval: 5s
    restart: unless-stopped

  prometheus:
    image: prom/prometheus:v3.7.3
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    volumes:
      - ./deploy/monitoring:/etc/prometheus:ro
      - prometheus:/prometheus
    restart: unless-stopped

volumes:
  redis:
  prometheus:
