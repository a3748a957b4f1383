#!/usr/bin/env bash
# Builds packaging/Containerfile as the Helm chart's page says, and prints a directory with the image's files as root.tar
# and its configuration as config.json. It needs root, and no registry: the base is made from this host's apt sources.
#
# What precedes the first COPY takes minutes. It is kept in the user's cache until those commands change.
#
# usage: scripts/image-root.sh [prepare]
#
#   prepare  only fills that cache
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly file=packaging/Containerfile cache=${XDG_CACHE_HOME:-$HOME/.cache}/regent/image
if [[ -z ${REGENT_IMAGE_INSIDE:-} ]]; then # with the namespaces, every mount and process ends
	mkdir -p "$cache"
	REGENT_IMAGE_INSIDE=yes exec flock "$cache.lock" unshare --mount --pid --mount-proc --kill-child scripts/image-root.sh "$@"
fi
exec 3>&1 >&2

rm -rf --one-file-system "$cache"/work.* # of a run that was killed
work=$(mktemp -d "$cache/work.XXXXXX")
trap 'rm -rf --one-file-system "$work"' EXIT
mkdir "$work/context"

images() { buildah --root "$cache/store" --runroot "$work/run" --storage-driver vfs "$@"; }
has() { images inspect --type image "localhost/$1" &>/dev/null; }
build() { # build TAG FILE ARGUMENT…
	images build --isolation chroot --network host --pull-never --build-arg POSTGRES_UID=999 --tag "$1" --file "${@:2}" "$work/context"
}

# make_base imitates Debian's slim image, which has no manuals or translations and gets none from later packages.
make_base() {
	local root=$work/base container
	unshare --mount debootstrap --variant=minbase bookworm "$root" >/dev/null
	rm -r "$root/etc/apt" "$root"/var/cache/apt/archives/*.deb "$root"/usr/share/{doc,info,locale,man}/*
	cp -r /etc/apt "$root/etc/"
	printf 'path-exclude /usr/share/%s/*\n' doc info locale man >"$root/etc/dpkg/dpkg.cfg.d/slim"
	echo 'path-include /usr/share/doc/*/copyright' >>"$root/etc/dpkg/dpkg.cfg.d/slim"
	printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d"
	container=$(images from scratch)
	images copy --quiet "$container" "$root" /
	images config --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$container"
	images commit --quiet --rm "$container" base
}

sed '/^COPY /,$d' "$file" >"$work/head"
head=head:$(grep -v '^#' "$work/head" | sha256sum | cut -c 1-16)
images rm --all # of a build that has failed
has base || make_base
if ! has "$head"; then
	images images --quiet --filter reference=localhost/head | while read -r old; do images rmi --force "$old"; done
	build "$head" "$work/head" --build-arg BASE=localhost/base
fi
if [[ ${1:-} == prepare ]]; then exit; fi

scripts/packages.sh "$(scripts/version.sh)" "$work/context/dist"
{ echo "FROM localhost/$head" && sed '/^COPY /,$d' "$file" | grep '^ARG ' && sed -n '/^COPY /,$p' "$file"; } >"$work/tail"
build regent "$work/tail" --output "type=tar,dest=$work/root.tar"
images inspect --type image --format '{{printf "%s" .Config}}' localhost/regent >"$work/config.json"
images rmi --force localhost/regent
mkdir -p "$cache/built-image"
mv "$work"/{root.tar,config.json} "$cache/built-image/"
echo "$cache/built-image" >&3
