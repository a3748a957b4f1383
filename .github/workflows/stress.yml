# Every week, `make test ARGS=--stress`: overload and random seeds. It judges only safety.
name: stress

on:
  schedule:
    - cron: '17 9 * * 6'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  stress:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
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
      - run: make test ARGS=--stress
        timeout-minutes: 345 # leaves time to save logs
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: failed
          path: bin/failed/
          if-no-files-found: ignore
