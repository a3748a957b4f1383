package pgmgr

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/pgmgr/internal/spec"
)

func TestAVolumeThatKubernetesMadeWritableStartsAndStaysReadableForTheGroup(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").with(func(c *spec.Config) { c.InitDB = []Option{{Name: "allow-group-access"}} })
	cfg := a.config()
	private := map[string]bool{"server.key": true, "pg_certs": true, "pgbackrest.conf": true}
	a.must("make a directory", os.Mkdir(cfg.DataPath("pg_certs"), 0o700))
	for _, name := range []string{"server.key", "pg_certs/server.key", "pgbackrest.conf"} {
		a.must("write a secret", os.WriteFile(cfg.DataPath(name), nil, 0o600))
	}
	a.must("mount the volume", os.Chmod(cfg.DataDir, 0o770|os.ModeSetgid))
	a.startPrimary().observe()
	a.param("work_mem", "5MB")
	_, err := a.WriteConfig(a.ctx(), RolePrimary, nil)
	a.must("write the configuration", err)
	a.stop()
	a.must("check the modes", filepath.Walk(cfg.DataDir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && (info.Mode()&0o040 == 0) != private[info.Name()] {
			t.Errorf("%s has mode %s", path, info.Mode())
		}
		return err
	}))
}
