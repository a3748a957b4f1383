package buildinfo

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// history makes a repository with the files that decide on the version. Its function commit takes the commit's time.
const history = `set -euo pipefail
export HOME=$PWD GIT_CONFIG_NOSYSTEM=1 TZ=Asia/Tokyo
git config --global user.name test; git config --global user.email test@example.org
git init -q -b main clone
(cd "$ROOT" && cp --parents .gitattributes Makefile go.mod scripts/version.sh internal/base/buildinfo/buildinfo.go "$HOME/clone")
cd clone
sed -i 's/^const archived = .*/const archived = "$Format'':%ct %H$"/' internal/base/buildinfo/buildinfo.go # these files may be an archive's
git add .
commit() { GIT_COMMITTER_DATE="$1 +0000" git commit -q --allow-empty -m "at $1"; }
commit 1767323045
`

// afterHistory runs a script in that repository, and returns the lines that it prints.
func afterHistory(t *testing.T, script string) []string {
	t.Helper()
	source, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "bash", "-c", history+script)
	cmd.Dir, cmd.Env = t.TempDir(), []string{"PATH=" + os.Getenv("PATH"), "ROOT=" + source}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return strings.Fields(string(out))
}

func TestACommitHasOneVersionHoweverItsSourceCame(t *testing.T) {
	said := afterHistory(t, `commit 1767323105
git rev-parse HEAD
scripts/version.sh
make --eval 'print: ; @echo $(VERSION)' print
git clone -q --depth 1 "file://$PWD" ../shallow && ../shallow/scripts/version.sh
git archive --prefix=unpacked/ HEAD | tar x && commit 1767330000 && unpacked/scripts/version.sh`)
	if want := Number + "+20260102030505." + said[0][:10]; strings.Join(said[1:], " ") != strings.TrimSpace(strings.Repeat(want+" ", 4)) {
		t.Errorf("a clone, make, a shallow clone and an archive say %q, want %s", said[1:], want)
	}
}

func TestACopyWithoutGitIsAsOldAsItsNewestFile(t *testing.T) {
	said := afterHistory(t, `rm -rf .git
find . -type f -exec touch -d @1767323045 {} +
touch -d @1767323105 go.mod
mkdir bin dist && touch bin/regent dist/regent.deb
scripts/version.sh`)
	if want := Number + "+20260102030505"; said[0] != want {
		t.Errorf("got %q, want %s", said, want)
	}
}

func TestEachLaterBuildSortsHigher(t *testing.T) {
	for _, tool := range []string{"dpkg", "rpm"} {
		if _, err := exec.LookPath(tool); err != nil && os.Getenv("CI") == "" {
			t.Skip(err)
		}
	}
	// Packages before 0.5.0 had the first version, with any hash.
	versions := afterHistory(t, `echo 0.1.0~dev+ffffffffff
scripts/version.sh
echo >>go.mod && scripts/version.sh && git checkout -q go.mod
for _ in 1 2 3 4 5 6; do commit 1767323045; scripts/version.sh; done # as by a rebase
commit 1700000000; scripts/version.sh # by a wrong clock
git checkout -q -b side HEAD~7 && commit 1767400000 && scripts/version.sh && git checkout -q main
GIT_COMMITTER_DATE='1767323045 +0000' git merge -q --no-edit side && scripts/version.sh
commit 1767500000; scripts/version.sh`)
	for i, later := range versions[1:] {
		earlier := versions[i]
		if err := exec.CommandContext(t.Context(), "dpkg", "--compare-versions", later+"-1", "gt", earlier+"-1").Run(); err != nil {
			t.Errorf("dpkg: %s is not above %s: %v", later, earlier, err)
		}
		out, err := exec.CommandContext(t.Context(), "rpm", "--eval", `%{lua: print(rpm.vercmp("`+later+`", "`+earlier+`"))}`).Output()
		if string(out) != "1\n" {
			t.Errorf("rpm: %s is not above %s: %q, %v", later, earlier, out, err)
		}
	}
}
