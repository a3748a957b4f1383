#!/usr/bin/env bash
# Checks the formatting, and runs go vet. Test data is left out: some of it is wrong on purpose.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

bad=$(find . \( -name .git -o -name bin -o -name dist -o -name testdata \) -prune -o -name '*.go' -type f -print0 | xargs -0 gofmt -l)
if [[ -n $bad ]]; then
	printf 'not formatted (run gofmt -w on them):\n%s\n' "$bad" >&2
	exit 1
fi
go vet ./...
