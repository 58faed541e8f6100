name: ci

on:
  push:
  pull_request:

permissions:
  contents: read

jobs:
  gate:
    name: gate (${{ matrix.name }})
    runs-on: ubuntu-24.04
    timeout-minutes: 45 # with a cold cache
    strategy:
      fail-fast: false
      matrix:
        include:
          # The oldest versions that are supported. Go's is in go.mod, and Django 6 needs Python 3.12.
          - { name: oldest, go: "", node: "26", python: "3.12\n3.10" }
          # The last Python for which mypy and pydantic are built. A step below tests the newest.
          - { name: newest, go: stable, node: latest, python: "3.14" }
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: ${{ matrix.go }}
          go-version-file: go.mod
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@v6
        with:
          node-version: ${{ matrix.node }}
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: .ci/run
        env:
          KELPIE_TEST_PYTHON_VERSION: ${{ matrix.name == 'newest' && matrix.python || '' }}
      - if: matrix.name == 'newest'
        uses: actions/setup-python@v6
        with:
          python-version: "3.x"
          check-latest: true
      - if: matrix.name == 'newest'
        run: KELPIE_TEST_PYTHON_VERSION=$(python3 --version | grep -oE '3\.[0-9]+') make test-clients ARGS=quick-rules
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: gate-${{ matrix.name }}
          path: |
            .cache/ci
            .cache/chaos
          include-hidden-files: true

  macos:
    runs-on: macos-15
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: make test # it installs Redis with brew
