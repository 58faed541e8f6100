# Publishes a release from its tag. RELEASING.md says what the owner must set up once.
# "make release-check" runs the same scripts without the uploads.
name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

env:
  PUBLISH_IMAGE: ${{ vars.PUBLISH_IMAGE }}
  PUBLISH_PYPI: ${{ vars.PUBLISH_PYPI }}
  PUBLISH_NPM: ${{ vars.PUBLISH_NPM }}

jobs:
  # Only this job builds, and it has no right to publish.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    outputs:
      image: ${{ steps.registries.outputs.image }}
      pypi: ${{ steps.registries.outputs.pypi }}
      npm: ${{ steps.registries.outputs.npm }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x # the Go of the nightly tests. RELEASING.md says how to raise it
          check-latest: true
          cache: false # other workflows can write to it
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          package-manager-cache: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.10"
      - run: sudo apt-get update && sudo apt-get install -y debootstrap debian-archive-keyring
      - run: .ci/release-build.sh
      - id: registries
        run: .ci/release-upload.sh registries
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: dist
          compression-level: 0
      - run: sudo env "PATH=$PATH" .ci/release-install.sh

  github:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with: { name: dist, path: dist }
      - id: provenance
        uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: dist/SHA256SUMS
      - run: cp "${{ steps.provenance.outputs.bundle-path }}" dist/provenance.sigstore.json
      - run: .ci/release-upload.sh github
        env:
          GH_TOKEN: ${{ github.token }}

  image:
    needs: [build, github]
    if: needs.build.outputs.image
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with: { name: dist, path: dist }
      - run: docker login "${PUBLISH_IMAGE%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - run: .ci/release-upload.sh image

  # The client depends on the server. Each has its own environment, since PyPI lets one
  # environment wait for only one new project.
  pypi-server:
    needs: [build, github]
    if: needs.build.outputs.pypi
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: pypi-server
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with: { name: dist, path: dist }
      - run: .ci/release-upload.sh wheels kelpie-server
      - uses: pypa/gh-action-pypi-publish@release/v1
        with: { packages-dir: .cache/wheels, skip-existing: true }

  pypi-client:
    needs: pypi-server
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: pypi-client
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with: { name: dist, path: dist }
      - run: .ci/release-upload.sh wheels kelpie-jobs
      - uses: pypa/gh-action-pypi-publish@release/v1
        with: { packages-dir: .cache/wheels, skip-existing: true }

  npm:
    needs: [build, github]
    if: needs.build.outputs.npm
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: npm
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          package-manager-cache: false
      - uses: actions/download-artifact@v7
        with: { name: dist, path: dist }
      - run: .ci/release-upload.sh npm
