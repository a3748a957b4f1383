package chart

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/internal/kubelet"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func chartArchive(release string) string { return "release-" + release + "-chart.tar" }

// buildFormerRelease returns the directory with that release's binaries, and an archive with its chart.
func buildFormerRelease(clone, release string) []string {
	cmd := exec.Command("bash", "-euc", `dir=$(scripts/former-release.sh); chart=$dir-chart.tar
		git -c "safe.directory=$PWD" archive -o "$chart.$$" "$0" packaging/helm; mv "$chart.$$" "$chart"
		printf '%s\n%s' "$dir" "$chart"`, release)
	cmd.Dir, cmd.Stderr = clone, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		panic(err)
	}
	return strings.Split(string(out), "\n")
}

// images stand in for those that packaging/Containerfile builds.
func images(t testing.TB) map[string]kubelet.Image {
	t.Helper()
	const backupTool = "/usr/bin/pgbackrest"
	debians := pgtest.Tool(t, "pgbackrest", backupTool)
	// Debian 12's pgBackRest is older than PostgreSQL 17. scripts/postgres-server.sh gets a newer one with 18.
	newer := pgtest.Tool(t, "pgbackrest", filepath.Join(pgtest.BinDirOf(t, 18), "pgbackrest"))
	image := func(programs, pgBackRest string, majors ...int) kubelet.Image {
		files := map[string]string{backupTool: pgBackRest, "/etc/alternatives": "/etc/alternatives", "/etc/ssl": "/etc/ssl"}
		withLibraries := func(path string) (root string, debian bool) { // a download finds them by their paths on this host
			if root, _, debian = strings.Cut(path, "/usr/lib/postgresql/"); debian && root != "" {
				files[root] = root
			}
			return root, debian
		}
		withLibraries(pgBackRest)
		for _, major := range majors {
			bin, share := pgtest.BinDirOf(t, major), fmt.Sprint("/usr/share/postgresql/", major)
			files[fmt.Sprint("/usr/lib/postgresql/", major)] = filepath.Dir(bin)
			if root, debian := withLibraries(bin); debian {
				files[share] = root + share
			}
		}
		return kubelet.Image{Programs: programs, Files: files}
	}
	today := filepath.Dir(pgtest.Binary(t, "regent"))
	all := map[string]kubelet.Image{
		"regent:test":             image(today, debians, 15),
		"regent:15-17":            image(today, newer, 15, 17),
		"regent:17":               image(today, newer, 17),
		"regent:bare":             image(today, os.DevNull, 15),
		"regent:" + latestRelease: image(pgtest.Binary(t, "release-"+latestRelease), debians, 15),
	}
	if t.Name() == imageTest {
		built := unpackImage(t)
		all["regent:built"] = built
		built.NameUser = true
		all["regent:built-cri-o"] = built
	}
	return all
}
