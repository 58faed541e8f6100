# Tests whether the handlers of an application survive kills, deploys, freezes and a second run.
# Copy this file into your repository, and change the two steps that say so. See docs/production/chaos.md of Kelpie.
name: chaos

on:
  schedule:
    - cron: "47 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  chaos:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: stable
      - run: sudo apt-get update && sudo apt-get install -y redis-server sqlite3
      # Change this step: go install github.com/kelpiehq/kelpie/cmd/kelpie@VERSION, and build your application.
      - run: go install ./cmd/kelpie ./examples/shop
      # Change this step. The handlers really run, so give them a test database and test accounts.
      # For Python or TypeScript, replace --node by --worker 'python -m kelpie worker jobs:app' or --worker 'node worker.js'.
      # The exit code is 0 for PASS, 1 for FAIL and 3 for UNKNOWN.
      - working-directory: examples/shop
        env:
          SHOP_PASSWORD: test
        run: |
          # shellcheck disable=SC2016 # kelpie sets the variables of --node
          kelpie chaos app --seed "$GITHUB_RUN_NUMBER" --report "$RUNNER_TEMP/chaos-report" \
            --node 'shop -redis "$KELPIE_REDIS" -gossip "$KELPIE_GOSSIP" -listen "127.0.0.1:$PORT" -db "$KELPIE_CHAOS_DIR/shop.db"' \
            --load ./load.sh --check ./check.sh
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: chaos-report
          path: ${{ runner.temp }}/chaos-report
