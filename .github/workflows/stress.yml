# Every week, `make stress`: overload and random seeds. It judges only safety.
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
      image: golang:1.26-bookworm
      options: --privileged --init --shm-size=8g
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # some tests build an earlier release from the history
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make stress
        timeout-minutes: 345 # leaves time to save logs
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: failed
          path: bin/failed/
          if-no-files-found: ignore
