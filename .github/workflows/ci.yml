# The gate: `make test`.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60 # the gate on a bare machine, and 15 until a hang ends in a stack dump
    container:
      # The tests install Debian's packages, and create namespaces and mounts as root.
      image: golang:1.27-bookworm
      options: --privileged --init --shm-size=8g
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # some tests build an earlier release from the history
      - uses: ./.github/actions/prepare
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: failed
          path: bin/failed/
          if-no-files-found: ignore
