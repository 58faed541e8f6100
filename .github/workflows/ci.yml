name: ci

on:
  push:
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # nodes of an earlier commit work beside those of this one
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      # The oldest versions that the clients support.
      - uses: actions/setup-python@v6
        with:
          python-version: "3.10"
      - uses: actions/setup-node@v6
        with:
          node-version: 20
      # Chromium's sandbox needs user namespaces, which Ubuntu restricts.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/run ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 'full' || '' }}
        env:
          CI_RUN: ${{ github.run_number }}
          CI_BASE: ${{ github.event.pull_request.base.sha || github.event.before }}
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: chaos
          path: |
            .cache/chaos
            .cache/selftest/report-*
          if-no-files-found: ignore
          include-hidden-files: true

  # what stands for more in every run, in its full size: two minutes
  long:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: CGO_ENABLED=0 GOARCH=arm64 go vet ./... # .ci/run has macOS on arm64 and Linux on amd64
      - run: make test ARGS="-run 'OutageOfRedis|TwoMillion' ./node ./queue"
        env:
          KELPIE_TEST_LONG: "1"
          KELPIE_TEST_BACKEND: process # installs a Redis, although Docker answers

  # the crash runs of the outbox in their full size
  outbox:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: .ci/run tools outbox
        env:
          KELPIE_TEST_LONG: "1"

  # every planted bug, every search of the models, the big kill run, one of unique jobs
  # and a longer mixed one; the report is kept
  chaos:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: sudo apt-get update && sudo apt-get install -y redis-server spin
      - run: make model
      - run: make chaos-selftest ARGS="-seed ${{ github.run_number }} -keep .cache/selftest"
      - run: make chaos ARGS="--report .cache/chaos/kills"
      - run: sh .ci/chaos.sh unique --seed ${{ github.run_number }} --report .cache/chaos/unique
      - run: make chaos-short ARGS="--duration 10m --jobs 60000 --seed ${{ github.run_number }} --report .cache/chaos/mixed"
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: chaos-nightly
          path: |
            .cache/chaos
            .cache/selftest/report-*
          include-hidden-files: true

  # five rolling restarts, and outages of their full length, on hosts with systemd
  deploy:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: sudo apt-get update && sudo apt-get install -y debootstrap debian-archive-keyring
      - run: sudo env "PATH=$PATH" make test-deploy-full

  # the README's commands on a machine that has nothing
  bare:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: sudo apt-get update && sudo apt-get install -y debootstrap debian-archive-keyring
      - run: sudo env "PATH=$PATH" .ci/bare
