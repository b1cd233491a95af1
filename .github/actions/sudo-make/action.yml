name: Run make as root
description: Runs tests that need root, and uploads their logs if they fail. Needs the checkout and Go.

inputs:
  args:
    description: The targets and variables for make, separated by spaces.
    required: true
  logs:
    description: The name of the artifact with the logs. Each job of a run needs its own.
    required: true

runs:
  using: composite
  steps:
    - name: Allow root to use the checkout
      shell: bash
      run: sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
    # Several tests build a Debian system. Ubuntu lacks the keys to verify its packages.
    - name: Install Debian's keyring
      shell: bash
      run: |
        sudo apt-get update -q
        sudo apt-get install -y -q -o DPkg::Lock::Timeout=600 debian-archive-keyring
    # sudo resets PATH, so pass it on to keep the Go version of the job.
    - name: Run make
      shell: bash
      env:
        ARGS: ${{ inputs.args }}
      run: |
        read -ra args <<<"$ARGS"
        sudo -H env "PATH=$PATH" make "${args[@]}"
    # The files belong to root, and upload-artifact rejects some of their names, so pack them first.
    - name: Pack the logs
      if: failure()
      shell: bash
      run: sudo .github/actions/sudo-make/pack-logs.sh "$RUNNER_TEMP/logs.tar.gz"
    - if: failure()
      uses: actions/upload-artifact@v6
      with:
        name: ${{ inputs.logs }}-attempt-${{ github.run_attempt }}
        path: ${{ runner.temp }}/logs.tar.gz
        retention-days: 30
