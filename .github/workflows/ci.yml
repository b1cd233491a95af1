name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *" # nightly, UTC
  workflow_dispatch:

permissions:
  contents: read

# A push to a pull request cancels its previous run. Other runs are never cancelled.
concurrency:
  group: ${{ github.workflow }}-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

# Each job installs the latest patch release of the Go version in go.mod. The go-version-file input
# would select the exact minimum version, which is too old for nfpm, the package builder.
jobs:
  test:
    name: make test
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Read the Go version from go.mod
        id: go
        run: sed -nE 's/^go ([0-9]+\.[0-9]+).*/version=\1/p' go.mod >>"$GITHUB_OUTPUT"
      - uses: actions/setup-go@v6
        with:
          go-version: ${{ steps.go.outputs.version }}
          check-latest: true
          cache: false # root does not use the runner user's Go caches
      - name: Allow root to use the checkout
        run: sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
      # The tests create network namespaces and load BPF programs, which requires root. sudo resets
      # PATH, so pass it on to keep the Go version installed above.
      - run: sudo -H env "PATH=$PATH" make test

  unprivileged:
    name: go test without root
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Read the Go version from go.mod
        id: go
        run: sed -nE 's/^go ([0-9]+\.[0-9]+).*/version=\1/p' go.mod >>"$GITHUB_OUTPUT"
      - uses: actions/setup-go@v6
        with:
          go-version: ${{ steps.go.outputs.version }}
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - run: go test ./...

  test-all:
    name: make test-all SUITE=${{ matrix.suite }}
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        suite: [lint, unit, search, e2e]
    steps:
      - uses: actions/checkout@v6
        with:
          # The upgrade tests build earlier releases, which a shallow clone lacks.
          fetch-depth: 0
          persist-credentials: false
      - name: Read the Go version from go.mod
        id: go
        run: sed -nE 's/^go ([0-9]+\.[0-9]+).*/version=\1/p' go.mod >>"$GITHUB_OUTPUT"
      - uses: actions/setup-go@v6
        with:
          go-version: ${{ steps.go.outputs.version }}
          check-latest: true
          cache: false # root does not use the runner user's Go caches
      - name: Allow root to use the checkout
        run: sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: sudo -H env "PATH=$PATH" make test-all SUITE=${{ matrix.suite }}

  seeds:
    name: make seeds
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 360 # make seeds disables the timeout of go test
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Read the Go version from go.mod
        id: go
        run: sed -nE 's/^go ([0-9]+\.[0-9]+).*/version=\1/p' go.mod >>"$GITHUB_OUTPUT"
      - uses: actions/setup-go@v6
        with:
          go-version: ${{ steps.go.outputs.version }}
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - run: make seeds
