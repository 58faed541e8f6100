name: nightly

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  KELPIE_TEST_SEED: ${{ github.run_number }}

jobs:
  suite:
    runs-on: ubuntu-24.04
    timeout-minutes: 330 # deploy takes nearly four hours on two cores
    strategy:
      fail-fast: false
      matrix:
        suite: [go, chaos, clients, cluster, databases, deploy]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # some parts build earlier releases
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@v6
        with:
          node-version: 20
      # 3.10 is the oldest Python of the client, and 3.12 that of Django 6. The last one is python3.
      - uses: actions/setup-python@v6
        with:
          python-version: |
            3.12
            3.10
      - if: matrix.suite == 'databases' # for MySQL
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
      - if: matrix.suite == 'clients' # Chromium's sandbox needs user namespaces, which Ubuntu restricts
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - if: matrix.suite == 'deploy' # its hosts run Debian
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
            run: make chaos-selftest ARGS="-seed $KELPIE_TEST_SEED -keep .cache/selftest"
          - name: kills
            run: make chaos ARGS="--seed $KELPIE_TEST_SEED --report .cache/chaos/kills"
          - name: mixed
            run: make chaos-short ARGS="--duration 10m --jobs 60000 --seed $KELPIE_TEST_SEED --report .cache/chaos/mixed"
          - name: hosts
            run: sudo env "PATH=$PATH" make test-deploy-full
          - name: network-namespaces # they need root
            run: sudo env "PATH=$PATH" GOTEST_STRICT=1 make test ARGS="./cluster ./chaos/fault/cluster"
          - name: bare-machine
            run: sudo env "PATH=$PATH" .ci/bare
          - name: linux-arm64
            run: CGO_ENABLED=0 GOARCH=arm64 go vet ./...
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - if: matrix.name == 'outbox'
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
      - run: sudo apt-get update && sudo apt-get install -y redis-tools spin debootstrap debian-archive-keyring
      - run: ${{ matrix.run }}
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: ${{ matrix.name }}
          path: |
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
          go-version: stable # it checks the standard library too, and go.mod names a Go without later fixes
      - run: make vulncheck
