# Every night, all of `make test-all`, shared among four runners.
name: test-all

on:
  schedule:
    - cron: '17 1 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-all:
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4]
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      # The tests install Debian's packages, and create namespaces and mounts as root.
      image: golang:1.27-bookworm
      options: --privileged --init --shm-size=8g
      volumes: ['/usr/local/lib/android:/runner-android'] # prepare deletes it, for the room
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # some tests build an earlier release from the history
      - uses: ./.github/actions/prepare
      - run: make test-all ARGS="--shard ${{ matrix.shard }}/${{ strategy.job-total }}"
        timeout-minutes: 285 # leaves time to save logs
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: failed-${{ matrix.shard }}
          path: |
            bin/failed/
            bin/test-all/*.log
          if-no-files-found: ignore
