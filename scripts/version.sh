#!/usr/bin/env bash
# Prints the version of this source tree: NUMBER+TIME.HASH, and .dirty after it if tracked files are changed.
# dpkg and rpm sort by the number, and then by the time, so a later commit's package is an upgrade.
#
# TIME is the commit's, in UTC. Unlike a count of commits, it is also known in a shallow clone and in an archive.
# A tree that comes from neither git nor `git archive` has no hash, and the time of its newest source file.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

constant() { sed -n "s/^const $1 = \"\(.*\)\"$/\1/p" internal/base/buildinfo/buildinfo.go; }
repository() { git --no-optional-locks -c "safe.directory=$PWD" -c log.showSignature=false "$@"; }

# A rebase gives several commits the same second, and a clock can be wrong. So a commit counts as at least one second
# later than its parents.
commit_time() {
	repository log --topo-order --reverse --format='%H %ct %P' HEAD -- | awk '
		{ t = $2; for (i = 3; i <= NF; i++) if (at[$i] >= t) t = at[$i] + 1; at[$1] = t }
		END { printf "%.0f\n", t }'
}

dirty=
# Without the test for .git, git would find a repository that this tree was unpacked in.
if [[ -e .git ]] && hash=$(repository rev-parse --verify --quiet HEAD 2>/dev/null); then
	seconds=$(commit_time)
	if [[ -n $(repository status --porcelain --untracked-files=no) ]]; then dirty=.dirty; fi
elif [[ $(constant archived) =~ ^([0-9]+)\ ([0-9a-f]+)$ ]]; then
	seconds=${BASH_REMATCH[1]} hash=${BASH_REMATCH[2]}
else
	hash=
	seconds=$(find . \( -path ./.git -o -path ./bin -o -path ./dist \) -prune -o -type f -printf '%Ts\n' | sort -n | tail -n 1)
fi
printf '%s+%s%s%s\n' "$(constant Number)" "$(date -u -d "@$seconds" +%Y%m%d%H%M%S)" "${hash:+.${hash:0:10}}" "$dirty"
