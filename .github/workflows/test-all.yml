# Every night, the stalest parts of `make test-all`. The cache carries their results to the next night.
name: test-all

on:
  schedule:
    - cron: '17 1 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-all:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      # The tests install Debian's packages, and create namespaces and mounts as root.
      image: golang:1.26-bookworm
      options: --privileged --init --shm-size=8g
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # some tests build an earlier release from the history
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/cache/restore@v4
        with:
          path: .git/test-all
          key: test-all-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: test-all-
      - run: make test-all ARGS="--stalest 240"
        timeout-minutes: 345 # leaves time to save results and logs
      - if: always()
        uses: actions/cache/save@v4
        with:
          path: .git/test-all
          key: test-all-${{ github.run_id }}-${{ github.run_attempt }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: failed
          path: |
            bin/failed/
            bin/test-all/
          if-no-files-found: ignore
