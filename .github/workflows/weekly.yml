name: Weekly

# The suites that make test-all leaves out, and govulncheck. release.yml runs the suites too.
on:
  schedule:
    - cron: "43 4 * * 0" # on Sundays, UTC
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  suite:
    name: ${{ matrix.suite }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        include:
          - suite: kubernetes
            make: kubernetes-test
          - suite: vm-bullseye
            # Debian 11 has reached its end of life, so the regular mirrors need not keep it.
            make: vm DEBIAN=bullseye MIRROR=http://archive.debian.org/debian
          - suite: vm-bookworm
            make: vm DEBIAN=bookworm
          - suite: compose
            make: compose-test
          - suite: package
            make: package package-test
          - suite: services
            make: services-test
          - suite: soak
            # quorate import writes these values for keepalived's default advert interval.
            make: soak DURATION=30m LEASE=3s RENEW=250ms
          - suite: fuzz
            make: fuzz
    steps:
      - uses: actions/checkout@v6
        with:
          # The Kubernetes tests build the last release, which a shallow clone lacks.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup-go

      - name: Install micromamba, which installs Kubernetes, Helm and the current Ansible
        if: matrix.suite == 'kubernetes' || matrix.suite == 'compose'
        run: |
          "$CONDA/bin/conda" create -q -y -p "$RUNNER_TEMP/micromamba" --override-channels -c conda-forge micromamba
          sudo ln -s "$RUNNER_TEMP/micromamba/bin/micromamba" /usr/local/bin/
      # The nodes set disable_cgroup, which containerd 2 has removed. Ubuntu 24.04 was released with
      # containerd 1.7, but its updates have version 2.
      - name: Select containerd 1.7
        if: matrix.suite == 'kubernetes'
        run: |
          printf '%s\n' 'Package: containerd runc' 'Pin: release a=noble' 'Pin-Priority: 990' |
            sudo tee /etc/apt/preferences.d/quorate

      # The test starts its own dockerd, which rejects flags that the runner's daemon.json sets too.
      # Without a docker-compose on the PATH, make would install Ubuntu's obsolete version 1.
      - name: Prepare the runner's Docker for a private engine
        if: matrix.suite == 'compose'
        run: |
          sudo rm -f /etc/docker/daemon.json
          sudo ln -sf /usr/libexec/docker/cli-plugins/docker-compose /usr/local/bin/
          docker-compose version

      # Patroni's example names the directory of PostgreSQL 15, and the runner has version 16.
      - name: Provide PostgreSQL
        if: matrix.suite == 'services'
        run: sudo ln -sT 16 /usr/lib/postgresql/15

      - name: make ${{ matrix.make }}
        uses: ./.github/actions/sudo-make
        with:
          args: ${{ matrix.make }}
          logs: logs-${{ matrix.suite }}

  # When release.yml calls this workflow, the event is the push of the tag, and this job is skipped.
  # govulncheck cannot ignore a finding, so an advisory without a fix would block every release.
  vulncheck:
    name: make vulncheck
    if: github.event_name != 'push'
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup-go
      - run: make vulncheck
