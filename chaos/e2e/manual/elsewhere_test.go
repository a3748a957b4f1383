package manual

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/lab/testset"
)

// Replication is asynchronous in the demo, so its first act may lose the last rows. A loss in another act is in its exit code.
const demoEnds = " lost, never two primaries"

// here runs a script as root on this host, in the checkout.
func here(t *testing.T, script string, environ ...string) string {
	t.Helper()
	limit := time.Hour
	if end, ok := t.Deadline(); ok { // use nearly all of -timeout, because unpacking a system is slow on a busy host
		limit = time.Until(end) * 9 / 10
	}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", "set -euo pipefail\n"+script)
	cmd.Dir, cmd.Env = "../../..", append(os.Environ(), environ...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}

// `go install` installs the binaries from a clone, without a checkout.
func TestGoInstall(t *testing.T) {
	long(t)
	testset.OnlyAll(t)
	folder := t.TempDir()
	if err := os.Chmod(filepath.Dir(folder), 0o755); err != nil { //nolint:gosec // PostgreSQL's user works in it
		t.Fatal(err)
	}
	said := here(t, `git clone --quiet --bare . "$FOLDER/regent.git"
commit=$(git rev-parse HEAD)
version=$(scripts/version.sh | cut -d+ -f1)+$(TZ=UTC git log -1 --date=format-local:%Y%m%d%H%M%S --format=%cd)
cd /
export HOME="$FOLDER" GOBIN="$FOLDER/bin" GOFLAGS="-modcacherw -trimpath" GOPRIVATE=github.com/pgregent/regent
git config --global url."file://$FOLDER/regent.git".insteadOf https://github.com/pgregent/regent
go install "github.com/pgregent/regent/cmd/regent@$commit" "github.com/pgregent/regent/cmd/regent-keeper@$commit"
diff <(echo "regent version $version.${commit:0:10}") <("$GOBIN/regent" version)
chmod -R a+rX "$FOLDER"
cd /tmp && "$GOBIN/regent" demo --exit`, "FOLDER="+folder, "GOMODCACHE="+strings.TrimSpace(here(t, "go env GOMODCACHE")),
		"GOCACHE="+strings.TrimSpace(here(t, "go env GOCACHE")))
	if !strings.Contains(said, demoEnds) {
		t.Error(said)
	}
}

// The container file makes an image that runs. Its base is made by debootstrap, for there is no registry of images here.
func TestContainerFile(t *testing.T) {
	long(t)
	testset.OnlyAll(t)
	if os.Geteuid() != 0 {
		t.Skip("making a base takes root")
	}
	deb := packages(t, "deb")
	said := here(t, `mkdir -p "$FOLDER/context/dist"
cp "$DEB" "$FOLDER/context/dist/"
debootstrap --variant=minbase bookworm "$FOLDER/base" >/dev/null
cp -r /etc/apt "$FOLDER/base/etc/" # where packages are had from here
images() { buildah --root "$FOLDER/images" --runroot "$FOLDER/run" --storage-driver vfs "$@"; }
trap 'images rm --all >/dev/null; images rmi --all --force >/dev/null' EXIT
base=$(images from scratch)
images copy --quiet "$base" "$FOLDER/base" /
images commit --quiet "$base" base
images build --isolation chroot --network host --build-arg BASE=localhost/base --build-arg POSTGRES_UID=999 \
	--tag regent --file packaging/Containerfile "$FOLDER/context" 2>&1
member=$(images from localhost/regent)
images run --isolation chroot "$member" -- id postgres | grep '^uid=999(postgres) gid=999(' # as the Helm chart expects
images run --isolation chroot --network host --user postgres "$member" -- regent demo --exit`, "FOLDER="+t.TempDir(), "DEB="+deb)
	if !strings.Contains(said, demoEnds) {
		t.Error(said)
	}
}
