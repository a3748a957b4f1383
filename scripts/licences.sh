#!/usr/bin/env bash
# Prints the licence of the module in the working directory, and then the licences and notices of all that is linked into its
# commands: Go's runtime and library, and each module. It fails if one of them has no licence file.
#
# usage: [GOARCH=arm64] scripts/licences.sh PACKAGE…
set -euo pipefail
export LC_ALL=C CGO_ENABLED=0

readonly RULE='================================================================================'

# texts prints the licences and notices that lie directly in these directories.
texts() {
	find "$@" -maxdepth 1 -type f -regextype posix-extended -iregex '.*/((un)?licen[cs]e|copying|copyright|notice|patents)[^/]*' \
		! -name '*.go' | sort -u
}

section() { # section TITLE SOURCE ROOT DIRECTORY…
	local file files
	files=$(texts "$3")
	if ! grep -qiE '/((un)?licen[cs]e|copying)[^/]*$' <<<"$files"; then
		echo "licences: $1 has no licence file in $3" >&2
		exit 1
	fi
	printf '\n%s\n%s\nSource: %s\n%s\n' "$RULE" "$1" "$2" "$RULE"
	texts "${@:3}" | while read -r file; do
		printf '\n--- %s\n\n' "${file#"$3"/}"
		cat "$file"
	done
}

linked=$(go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}}|{{.Version}}|{{.Dir}}|{{$.Dir}}{{end}}{{end}}' "$@")

cat LICENSE
cat <<-END

	$RULE
	The binaries also contain the following software, unchanged. Each has its own licence.
	Its source code, including all that is under the Mozilla Public License 2.0, is at the
	address given. "go mod download MODULE@VERSION" fetches it too.
END
section "Go $(go env GOVERSION)" https://go.dev/dl/ "$(go env GOROOT)"
cut -d '|' -f 1-3 <<<"$linked" | sort -u | while IFS='|' read -r module version root; do
	[[ -n $module ]] || continue
	# Code that a module has copied from elsewhere has its licence beside the package, or in a directory above it.
	directories=("$root")
	while IFS='|' read -r owner _ _ directory; do
		while [[ $owner == "$module" && $directory == "$root"/* ]]; do directories+=("$directory") directory=${directory%/*}; done
	done <<<"$linked"
	escaped=$(sed 's/[A-Z]/!\l&/g' <<<"$module/@v/$version") # as the proxy writes capitals
	section "$module $version" "https://proxy.golang.org/$escaped.zip" "${directories[@]}"
done
