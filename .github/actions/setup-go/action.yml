name: Set up Go
description: Installs the latest patch release of the Go version in go.mod. Needs the checkout.

inputs:
  cache:
    description: Whether to keep Go's caches between runs. Root does not use these caches.
    default: "false"

runs:
  using: composite
  steps:
    # The go-version-file input would select the exact minimum version, which is too old for nfpm,
    # the package builder.
    - name: Read the Go version from go.mod
      id: go
      shell: bash
      run: sed -nE 's/^go ([0-9]+\.[0-9]+).*/version=\1/p' go.mod >>"$GITHUB_OUTPUT"
    - uses: actions/setup-go@v6
      with:
        go-version: ${{ steps.go.outputs.version }}
        check-latest: true
        cache: ${{ inputs.cache }}
        cache-dependency-path: "**/go.sum"
