#!/usr/bin/env bash
# Builds a deb and an rpm with the two binaries, their units, the manual page, completions, examples and licences.
# packaging/nfpm.yaml lists the contents. With "archive", it also builds a tar.gz for hosts that take neither.
#
# usage: [GOARCH=arm64] scripts/packages.sh VERSION FOLDER [archive]    (scripts/version.sh prints this tree's VERSION)
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

export VERSION=$1 ARCH SHARE
readonly folder=$2
ARCH=$(go env GOARCH)
GOARCH=$(go env GOHOSTARCH) # for what runs here
export GOARCH

mkdir -p "$folder"
SHARE=$(mktemp -d)
trap 'rm -rf "$SHARE"' EXIT
mkdir "$SHARE/man"
scripts/build-foreign.sh internal/tools/nfpm -mod=readonly -o "$SHARE/tools/" tool
make GOARCH="$ARCH" BIN="$SHARE" VERSION="$VERSION" "$SHARE/regent" "$SHARE/regent-keeper"
native=$SHARE/regent
if [[ $ARCH != "$GOARCH" ]]; then
	native=$SHARE/tools/regent
	make GOARCH="$GOARCH" BIN="$SHARE/tools" VERSION="$VERSION" "$native"
fi

# In the package, the changelog is next to the manual. A link to a file that only the source tree has is replaced by
# its path, or by its name if it is a chaos script.
mkdir "$SHARE/manual"
cp -r docs/*.md docs/reference "$SHARE/manual/"
sed 's|](docs/|](|g' CHANGELOG.md >"$SHARE/manual/CHANGELOG.md"
sed -i -E -e 's|\]\(\.\./CHANGELOG\.md|](CHANGELOG.md|g' \
	-e 's|\[([^]]*)\]\(\.\./\.\./chaos/[^)]*\)|\1|g' \
	-e 's|\[([^]]*)\]\((\.\./)?(dev/[^)#]*)[^)]*\)|\1 (docs/\3 in the source)|g' "$SHARE"/manual/*.md "$SHARE"/manual/reference/*.md

GOARCH=$ARCH scripts/licences.sh ./cmd/regent ./cmd/regent-keeper >"$SHARE/copyright"
"$native" docs man | "$SHARE/tools/go-md2man" | gzip -9n >"$SHARE/man/regent.1.gz"
for shell in bash zsh fish; do "$native" completion "$shell" >"$SHARE/$shell"; done
for format in deb rpm; do "$SHARE/tools/nfpm" package --config packaging/nfpm.yaml --packager "$format" --target "$folder/"; done

if [[ ${3:-} == archive ]]; then
	name=regent_${VERSION}_linux_$ARCH
	mkdir "$SHARE/$name"
	cp -r "$SHARE"/{regent,regent-keeper,copyright,man/regent.1.gz} LICENSE packaging/monitoring "$SHARE/$name/"
	cp -r "$SHARE/manual" "$SHARE/$name/docs"
	cp -r docs/examples "$SHARE/$name/docs/"
	tar --create --gzip --owner 0 --group 0 --numeric-owner --mode u+w,a+rX,go-w --file "$folder/$name.tar.gz" -C "$SHARE" "$name"
fi
