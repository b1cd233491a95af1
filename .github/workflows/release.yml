name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

# The tests and the build run code from the repository and its dependencies, so they have no write
# access. The job that has write access runs none of that code.
jobs:
  # make release repeats this check, but only after the tests.
  tag:
    name: Check the tag
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: deploy/package/check-release.sh "$(cat internal/release/VERSION)"
        env:
          RELEASE_TAG: ${{ github.ref_name }}

  ci:
    name: CI
    needs: tag
    uses: ./.github/workflows/ci.yml
    permissions:
      contents: read

  weekly:
    name: Weekly
    needs: tag
    uses: ./.github/workflows/weekly.yml
    permissions:
      contents: read

  # Any job of a run can replace an artifact, so the build starts only when the tests have ended.
  build:
    name: make release
    needs: [ci, weekly]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup-go
        with:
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
