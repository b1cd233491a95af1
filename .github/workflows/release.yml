name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

# The build runs code from the repository and its dependencies, so it has no write access. The job
# that has write access runs none of that code.
jobs:
  build:
    name: make release
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # ci.yml explains why this does not use go-version-file.
      - name: Read the Go version from go.mod
        id: go
        run: sed -nE 's/^go ([0-9]+\.[0-9]+).*/version=\1/p' go.mod >>"$GITHUB_OUTPUT"
      - uses: actions/setup-go@v6
        with:
          go-version: ${{ steps.go.outputs.version }}
          check-latest: true
          cache: false # a release must not depend on what other runs have cached
      - run: make release
        env:
          RELEASE_TAG: ${{ github.ref_name }} # must match internal/release/VERSION
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: dist/
          if-no-files-found: error
          retention-days: 7

  publish:
    name: Publish the release
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: dist
      - run: sha256sum --check --strict SHA256SUMS
        working-directory: dist
      - name: Create the release and attach the files
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          TAG: ${{ github.ref_name }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          files=$GITHUB_SERVER_URL/$GH_REPO/blob/$TAG
          gh release create "$TAG" dist/* --verify-tag --prerelease="$PRERELEASE" --title "quorate ${TAG#v}" \
            --notes "See the [changelog]($files/CHANGELOG.md) and the [installation guide]($files/docs/install.md)."
