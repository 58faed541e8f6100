# Three nodes, a dashboard, a persistent Redis, and Prometheus:
#
#   docker compose up --detach --build
#   docker compose exec node /kelpie nodes
#   docker compose exec node /kelpie enqueue -k webhook '{"url":"https://example.org/hook","body":{"n":1}}'
#
# The dashboard is at http://127.0.0.1:9746/. This prints a token for it, and stores its hash:
#
#   docker compose exec -T node /kelpie token new --name ops --role read,payload,operate --queue '*' |
#     { read -r token; echo "$token"; cat >>deploy/compose.tokens; }
#
# Alerts are at http://127.0.0.1:9090/alerts. "--scale node=5" runs five nodes.
services:
  node:
    image: kelpie
    build: .
    command: node
    scale: 3
    environment:
      KELPIE_REDIS: redis://redis:6379
      # private networks that webhooks may reach, such as other containers
      KELPIE_WEBHOOK_ALLOW: ${KELPIE_WEBHOOK_ALLOW:-}
    healthcheck:
      test: [CMD, /kelpie, health] # whether the node takes jobs; Docker Compose does not restart it if not
      interval: 5s
    stop_grace_period: 45s # the drain time-out (25 s), and 15 s more
    restart: unless-stopped

  dashboard: # a node that runs no jobs
    image: kelpie
    pull_policy: never # the service node builds it
    depends_on: [node]
    command: node --name dashboard --workers off --http-tokens /etc/kelpie/tokens
    environment:
      KELPIE_REDIS: redis://redis:6379
    ports: ["127.0.0.1:${DASHBOARD_PORT:-9746}:9746"]
    volumes: ["./deploy/compose.tokens:/etc/kelpie/tokens:ro"]
    restart: unless-stopped

  redis:
    image: redis:8-alpine
    # Without appendonly, a restart loses all jobs. Other policies than noeviction delete jobs
    # when the memory is full. Only the containers of this file can reach this Redis.
    command: redis-server --appendonly yes --maxmemory-policy noeviction --protected-mode no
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
