name: Site

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions: {}

# The runs of a branch take turns, so that an older site cannot replace a newer one.
concurrency:
  group: site-${{ github.ref }}

# The build runs code from the repository, so it has no write access. The job that has write access
# runs none of that code.
jobs:
  build:
    name: make site-test
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup-go
      - name: Install micromamba, which installs mdBook
        run: |
          "$CONDA/bin/conda" create -q -y -p "$RUNNER_TEMP/micromamba" --override-channels -c conda-forge micromamba
          sudo ln -s "$RUNNER_TEMP/micromamba/bin/micromamba" /usr/local/bin/
      # Ubuntu's AppArmor policy can keep Chromium's sandbox from starting. As root, the test does
      # not use the sandbox.
      - uses: ./.github/actions/sudo-make
        with:
          args: site-test
          logs: logs-site
      - uses: actions/upload-pages-artifact@v4
        with:
          path: out/site

  publish:
    name: Publish the site
    if: github.ref == 'refs/heads/main' && !github.event.repository.fork
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v4
