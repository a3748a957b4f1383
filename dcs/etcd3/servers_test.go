package etcd3

import (
	"testing"

	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
)

// Some releases of etcd 3.6 tell their status to root only.
func TestAServerThatHidesItsStatusIsNotCalledDown(t *testing.T) {
	slow(t)
	c := etcdtest.Start(t, etcdtest.Options{Version: etcdtest.V37})
	secured(t, c, "/service/mine/")
	cfg := testConfig("/service/mine/", c.URLs()...)
	cfg.Username, cfg.Password, cfg.Fixed = "regent", "secret-of-regent", false
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	servers, err := s.Servers(t.Context())
	if err != nil || len(servers) != 1 {
		t.Fatalf("servers: %+v, %v", servers, err)
	}
	_, denied := s.statusAt(t.Context(), c.URLs()[0])
	t.Logf("%+v; its status: %v", servers[0], denied)
	if got := servers[0]; got.Down != "" || (got.Unasked != "") != (denied != nil) {
		t.Errorf("a healthy server is reported as %+v", got)
	}
}
