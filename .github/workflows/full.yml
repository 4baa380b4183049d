# Runs the full tier of tests: every night, by hand, and for release.yml before it publishes.
name: full
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      large:
        description: Run the tests of size at full size
        type: boolean
  workflow_call:
    inputs:
      large:
        type: boolean

permissions:
  contents: read

jobs:
  full:
    runs-on: ubuntu-24.04
    # The tests run as root and install Debian's packages. The lab needs network namespaces, and
    # loop devices, which appear in the host's /dev. --init reaps the processes that tests kill.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --volume /dev:/dev
    timeout-minutes: 360
    env:
      # Incremental results would only fill the runner's disk.
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@v7
        with:
          # The test of upgrades builds the latest release from the history.
          fetch-depth: 0
          persist-credentials: false
      # The TypeScript SDK needs a newer Node.js than Debian 12 has.
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      # A test needs llama.cpp from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Run the full tier
        run: |
          # In a container the checkout belongs to another user, so git refuses to read or clone it
          # without this.
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          git config --global --add safe.directory "$GITHUB_WORKSPACE/.git"
          cargo xtask test ${{ inputs.large && '--large' || '--full' }}
