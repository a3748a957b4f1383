#!/usr/bin/env bash
# Builds the files of a release into an empty directory: a deb, an rpm and an archive for amd64 and for arm64, the Helm chart,
# and SHA256SUMS. The release workflow adds the container images.
#
# It takes the helm in PATH, or the one of scripts/kubernetes-server.sh.
#
# usage: scripts/release.sh VERSION FOLDER    (scripts/version.sh prints this tree's VERSION)
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly version=$1 folder=$2
if [[ -d $folder && -n "$(ls -A "$folder")" ]]; then
	echo "release: $folder is not empty; remove it, so that no file of another build is published" >&2
	exit 1
fi
helm=$(command -v helm) || helm=$(scripts/kubernetes-server.sh clients)/helm

for arch in amd64 arm64; do GOARCH=$arch scripts/packages.sh "$version" "$folder" archive; done
"$helm" package packaging/helm/regent --destination "$folder"
cd "$folder"
sums=$(sha256sum -- *)
tee SHA256SUMS <<<"$sums"
