# Known vulnerabilities that the programs can reach. The result changes without a commit, so it is no part of the gate.
name: vulnerabilities

on:
  schedule:
    - cron: '47 0 * * *'
  pull_request:
    paths: [go.mod]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  govulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: scripts/build-foreign.sh internal/tools/govulncheck -mod=readonly -o "$PWD/bin/tools/" tool
      - run: CGO_ENABLED=0 bin/tools/govulncheck ./cmd/...
