package web

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs/consul/consultest"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// startOn starts a cluster on a kind of store. freeze stops its servers, or for the embedded store a majority.
func startOn(t *testing.T, kind sandbox.StoreKind) (l *live, here *sandbox.Node, freeze func() (thaw func())) {
	o := sandbox.Options{TTL: 30 * time.Second, LoopWait: 2 * time.Second, RetryTimeout: 5 * time.Second}
	if kind != sandbox.RaftStore {
		program := pgtest.Tool(t, "etcd", "/usr/bin/etcd")
		if kind == sandbox.ConsulStore {
			program = consultest.Binary(t)
		}
		server, err := sandbox.StartStore(t.Context(), kind, program, filepath.Join(pgtest.SocketDir(t), "store"))
		testcluster.Must(t, err)
		t.Cleanup(func() { testcluster.Must(t, server.Close()) })
		o.Store = server.Section()
		freeze = func() func() {
			testcluster.Must(t, server.Freeze())
			return func() { testcluster.Must(t, server.Thaw()) }
		}
	}
	l = start(t, o)
	here, others := l.whole()
	if kind == sandbox.RaftStore {
		freeze = func() func() {
			first, err := others[0].Freeze(sandbox.Agent)
			testcluster.Must(t, err)
			second, err := others[1].Freeze(sandbox.Agent)
			testcluster.Must(t, err)
			return func() { first.Thaw(); second.Thaw() }
		}
	}
	return l, here, freeze
}

func TestListAnswersSoonWithoutTheStore(t *testing.T) {
	testset.OnlyAll(t)
	for _, kind := range sandbox.StoreKinds() {
		t.Run(string(kind), func(t *testing.T) {
			l, here, freeze := startOn(t, kind)
			l.allIsWell(here)
			list := func() (string, error) {
				began := time.Now()
				out, err := l.Command(here, "list").CombinedOutput()
				took := time.Since(began)
				t.Logf("%s, %v:\n%s", took, err, out)
				if took > 3*time.Second && testset.Timed() {
					t.Errorf("list took %s", took)
				}
				says(t, string(out), here.Name()+` .*Leader`)
				return string(out), err
			}
			if kind != sandbox.RaftStore { // a store that is only slow
				thawed, thaw := make(chan struct{}), freeze()
				time.AfterFunc(time.Second, func() { thaw(); close(thawed) })
				if out, err := list(); err != nil || strings.Contains(out, "store-unreachable") {
					t.Errorf("a slow store is called dead: %v", err)
				}
				<-thawed
			}
			defer freeze()()
			script := l.Command(here, "list", "-f", "json")
			testcluster.Must(t, script.Start())
			out, _ := list()
			if script.Wait() == nil && kind != sandbox.RaftStore { // whose remaining node sends its copy
				t.Error("a script is told that it has read the store")
			}
			says(t, out, `\[store-(slow|unreachable)\]`)
			l.assessed(here, func(a health.Assessment) bool {
				return len(a.Problems) > 0 && a.Problems[0].Code == health.StoreUnreachable
			})
			out, _ = list()
			says(t, out, `\[store-unreachable\]`)
		})
	}
}
