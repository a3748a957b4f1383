#!/usr/bin/env bash
# Prints the result tables that tests have written to a directory. "conformance" has the store's contract on every
# backend, and "interop" has the mixed clusters with Patroni. Missing tables are skipped.
#
# usage: scripts/tables.sh FOLDER
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

results=("$1"/conformance/*)
if [[ -e "${results[0]}" ]]; then
	printf '\n'
	go run ./scripts/testtool conformance "$1/conformance"
fi
acts=("$1"/interop/*)
if [[ -e "${acts[0]}" ]]; then
	printf '\n| members (P: Patroni, R: Regent) | who leads | action | result | took |\n|---|---|---|---|---|\n'
	cat "${acts[@]}"
fi
