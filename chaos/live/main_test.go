package live

import (
	"testing"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/dcs/consul/consultest"
	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The stores' binaries are copied too, because PostgreSQL's user may not read the home directory in which they were
// built.
func TestMain(m *testing.M) {
	build := []string{"./cmd/regent", "./cmd/regent-keeper"}
	if path, err := consultest.Find(); err == nil {
		build = append(build, path)
	}
	if path, err := etcdtest.Find(etcdtest.V37); err == nil {
		build = append(build, path)
	}
	pgtest.Prefer()
	pgtest.MainIn(m, testbed.Run, build...)
}
