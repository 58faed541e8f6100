# Kills nodes and breaks connections, and fails if a job is lost.
# You can copy this file into your own repository: it needs no other file of Kelpie.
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
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        scenario: [kills, unique] # kelpie chaos list names all
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: sudo apt-get update && sudo apt-get install -y redis-server
      # In your repository: go install github.com/kelpiehq/kelpie/cmd/kelpie@VERSION
      - run: go install ./cmd/kelpie
      # The exit code is 0 for PASS, 1 for FAIL and 3 for UNKNOWN. The same seed repeats the plan of faults.
      - run: kelpie chaos run --scenario ${{ matrix.scenario }} --seed ${{ github.run_number }} --report chaos-report
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: chaos-${{ matrix.scenario }}
          path: chaos-report
