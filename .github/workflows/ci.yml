name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *" # nightly, UTC
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

# A push to a pull request cancels its previous run. Other runs are never cancelled. The group
# does not use github.workflow, which in a called workflow is the name of the caller.
concurrency:
  group: ci-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

# When release.yml calls this workflow, the event is the push of the tag, so all jobs but seeds run.
jobs:
  gate:
    name: make test gate
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with:
          # The upgrade test builds the last release, which a shallow clone lacks.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup-go
      # The tests create network namespaces and load BPF programs, which requires root.
      - uses: ./.github/actions/sudo-make
        with:
          args: test build gate
          logs: logs-gate

  unprivileged:
    name: go test without root
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup-go
        with:
          cache: true
      - run: go test ./...

  test-all:
    name: make test-all SUITE=${{ matrix.suite }}
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag'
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
      - uses: ./.github/actions/setup-go
      - uses: ./.github/actions/sudo-make
        with:
          args: test-all SUITE=${{ matrix.suite }}
          logs: logs-test-all-${{ matrix.suite }}

  seeds:
    name: make seeds
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 360 # make seeds disables the timeout of go test
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup-go
        with:
          cache: true
      - run: make seeds
