name: nightly

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  KELPIE_TEST_SEED: ${{ github.run_number }}

# The table "needs" in .ci/parts.sh says what a job must provide for the parts that it runs.
# All jobs use the Go that release.yml builds with.
jobs:
  suite:
    runs-on: ubuntu-24.04
    timeout-minutes: 150 # a suite takes at most 90 minutes on two cores, and a runner must first compile everything
    strategy:
      fail-fast: false
      matrix:
        suite:
          - go-tests
          - go-engines
          - go-races
          - chaos-jobs
          - chaos-machines
          - clients
          - cluster
          - databases
          - deploy-packages
          - deploy-hosts
          - deploy-machines
          - deploy-upgrades
          - deploy-commands
          - deploy-interrupts
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # some parts build earlier releases
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      # 3.10 is the oldest Python of the client, and 3.12 that of Django 6. The last one is python3.
      - uses: actions/setup-python@v6
        with:
          python-version: |
            3.12
            3.10
      - if: matrix.suite == 'clients' || matrix.suite == 'databases' # for Caddy, oauth2-proxy and MySQL
        uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
      - if: matrix.suite == 'clients' # Chromium's sandbox needs user namespaces, which Ubuntu restricts
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - if: startsWith(matrix.suite, 'deploy-') # their hosts run Debian
        run: sudo apt-get update && sudo apt-get install -y debootstrap debian-archive-keyring
      - run: .ci/run ${{ matrix.suite }}
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: suite-${{ matrix.suite }}
          path: |
            .cache/ci
            .cache/chaos
            .cache/selftest/report-*
          include-hidden-files: true

  # What the suites run only in part, or in a smaller size.
  full-size:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: long-tests
            run: KELPIE_TEST_LONG=1 make test ARGS="-run 'OutageOfRedis|TwoMillion' ./node ./queue"
          - name: stalls
            run: make test-stalls
          - name: outbox
            run: KELPIE_TEST_LONG=1 .ci/run outbox
          - name: models
            run: make model
          - name: planted-bugs
            run: .ci/run all-planted-bugs
          - name: kills
            run: make chaos ARGS="--seed $KELPIE_TEST_SEED --report .cache/chaos/kills"
          - name: mixed
            run: make chaos-short ARGS="--duration 10m --jobs 60000 --seed $KELPIE_TEST_SEED --report .cache/chaos/mixed"
          - name: hosts
            run: .ci/run hosts-full
          - name: network-namespaces
            run: .ci/run namespaces
          - name: bare-machine
            run: .ci/run bare-machine
          - name: linux-arm64
            run: CGO_ENABLED=0 GOARCH=arm64 go vet ./...
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true
      - if: matrix.name == 'outbox'
        uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
      - run: sudo apt-get update && sudo apt-get install -y redis-tools spin debootstrap debian-archive-keyring
      - run: ${{ matrix.run }}
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: ${{ matrix.name }}
          path: |
            .cache/ci
            .cache/chaos
            .cache/selftest/report-*
          if-no-files-found: ignore
          include-hidden-files: true

  govulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x # it checks the standard library too
          check-latest: true
      - run: make vulncheck
