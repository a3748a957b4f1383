package manual

import (
	"context"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox/testset"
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

// fillMirror imitates the PostgreSQL project's repository, with packages of one script each. It makes the base trust the
// mirror's certificate, and its key in place of the project's.
const fillMirror = `mkdir -p "$FOLDER/mirror/pub/repos/apt"; cd "$FOLDER/mirror/pub/repos/apt"
suite=dists/bookworm-pgdg index=main/binary-$(dpkg --print-architecture)/Packages
mkdir -p "$suite/${index%/*}"
for package in postgresql-17:usr/lib/postgresql/17/bin/postgres pgbackrest:usr/bin/pgbackrest; do
	name=${package%:*}
	printf '#!/bin/sh\necho mirrored\n' | install -D /dev/stdin "$name/${package#*:}"
	printf 'Package: %s\nVersion: 99\nArchitecture: all\nMaintainer: test\nDescription: test\n' "$name" |
		tee -a "$suite/$index" | install -D /dev/stdin "$name/DEBIAN/control"
	dpkg-deb --build "$name"
	printf 'Filename: %s\nSize: %s\nSHA256: %.64s\n\n' "$name.deb" "$(wc -c <"$name.deb")" "$(sha256sum "$name.deb")" >>"$suite/$index"
done
cd "$suite"
export GNUPGHOME=$FOLDER/keys; mkdir -m 700 "$GNUPGHOME"; trap 'gpgconf --kill gpg-agent' EXIT
gpg --batch --passphrase '' --quick-generate-key test ed25519
printf 'Suite: bookworm-pgdg\nDate: %s\nSHA256:\n %.64s %s %s\n' "$(date -Ru)" "$(sha256sum "$index")" "$(wc -c <"$index")" "$index" |
	gpg --clearsign >InRelease
keyring=/usr/share/postgresql-common/pgdg/apt.postgresql.org.gpg
chroot "$FOLDER/base" dpkg-divert --local --no-rename "$keyring"
gpg --export | install -D /dev/stdin "$FOLDER/base$keyring"
install -D /dev/stdin "$FOLDER/base/usr/local/share/ca-certificates/mirror.crt" <<<"$AUTHORITY"
echo 'Acquire::https::Proxy::127.0.0.1 "DIRECT";' >"$FOLDER/base/etc/apt/apt.conf.d/99mirror"`

// The container file makes an image that runs. Its base is made by debootstrap, for there is no registry of images here.
func TestContainerFile(t *testing.T) {
	long(t)
	testset.OnlyAll(t)
	if os.Geteuid() != 0 {
		t.Skip("making a base takes root")
	}
	deb := packages(t, "deb")
	folder := t.TempDir()
	mirror := httptest.NewTLSServer(http.FileServer(http.Dir(folder + "/mirror")))
	defer mirror.Close()
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: mirror.Certificate().Raw})
	said := here(t, `mkdir -p "$FOLDER/context/dist"
cp "$DEB" "$FOLDER/context/dist/"
debootstrap --variant=minbase bookworm "$FOLDER/base" >/dev/null
cp -r /etc/apt "$FOLDER/base/etc/" # where packages are had from here
(`+fillMirror+`)
images() { buildah --root "$FOLDER/images" --runroot "$FOLDER/run" --storage-driver vfs "$@"; }
trap 'images rm --all >/dev/null; images rmi --all --force >/dev/null' EXIT
base=$(images from scratch)
images copy --quiet "$base" "$FOLDER/base" /
images commit --quiet "$base" base
build() {
	images build --isolation chroot --network host --build-arg BASE=localhost/base --build-arg POSTGRES_UID=999 \
		--build-arg "POSTGRES_APT_HOST=$MIRROR" "$@" --tag regent --file packaging/Containerfile "$FOLDER/context" 2>&1
}
refused() { { ! build --build-arg "POSTGRES_VERSIONS=$1"; } | tee /dev/stderr | grep "^POSTGRES_VERSIONS=\"$1\": $2"; }
inside() { images run --isolation chroot --network host --user postgres "$member" -- "$@"; }

for bad in ' ' 15,17 '15 17.2' 11; do refused "$bad" 'name major versions'; done
refused '15 99' 'found no postgresql-99'

build --build-arg 'POSTGRES_VERSIONS=15 17'
member=$(images from localhost/regent)
inside /usr/lib/postgresql/15/bin/postgres --version
inside /usr/lib/postgresql/17/bin/postgres | grep -x mirrored
inside pgbackrest | grep -x mirrored

build
member=$(images from localhost/regent)
inside id postgres | grep '^uid=999(postgres) gid=999(' # as the Helm chart expects
inside pgbackrest version | grep ^pgBackRest
inside test -s /etc/ssl/certs/ca-certificates.crt
diff <(inside ls /usr/lib/postgresql) <(echo 15)
inside regent demo --exit`, "FOLDER="+folder, "DEB="+deb, "MIRROR="+mirror.Listener.Addr().String(), "AUTHORITY="+string(authority))
	if !strings.Contains(said, demoEnds) {
		t.Error(said)
	}
}
