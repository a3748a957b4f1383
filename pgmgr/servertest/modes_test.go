package servertest

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

func TestAVolumeThatKubernetesMadeWritableStartsAndStaysReadableForTheGroup(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").with(func(c *pgmgr.Config) { c.InitDB = []pgmgr.Option{{Name: "allow-group-access"}} })
	cfg := a.Config()
	private := map[string]bool{"server.key": true, "pg_certs": true, "pgbackrest.conf": true}
	a.must("make a directory", os.Mkdir(cfg.DataPath("pg_certs"), 0o700))
	for _, name := range []string{"server.key", "pg_certs/server.key", "pgbackrest.conf"} {
		a.must("write a secret", os.WriteFile(cfg.DataPath(name), nil, 0o600))
	}
	a.must("mount the volume", os.Chmod(cfg.DataDir, 0o770|os.ModeSetgid))
	a.startPrimary().observe()
	a.param("work_mem", "5MB")
	_, err := a.WriteConfig(a.ctx(), pgmgr.RolePrimary, nil)
	a.must("write the configuration", err)
	a.stop()
	a.must("check the modes", filepath.Walk(cfg.DataDir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && (info.Mode()&0o040 == 0) != private[info.Name()] {
			t.Errorf("%s has mode %s", path, info.Mode())
		}
		return err
	}))
}

func TestModesAreRepairedWhileAStandbyRuns(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	key := b.Config().RunDir + "/server.pem"
	b.must("write a key", os.WriteFile(key, nil, 0o600))
	b.param("ssl_key_file", key)
	cfg := b.Config()
	if !disk.Exists(cfg.PassFile()) {
		b.must("write a password file", os.WriteFile(cfg.PassFile(), nil, 0o600))
	}
	b.shell("chmod -Rf g+rwX " + cfg.DataDir + " " + cfg.RunDir + " || true") // the server may remove a file meanwhile
	b.eventually("the modes are repaired", func() error {
		b.observe()
		for path, want := range map[string]fs.FileMode{cfg.PassFile(): 0o600, key: 0o600, cfg.DataDir: 0o700} {
			if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want {
				return fmt.Errorf("%s does not have mode %s (%v)", path, want, err)
			}
		}
		return nil
	})
}
