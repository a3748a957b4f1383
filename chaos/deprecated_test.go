package chaos

import (
	"bytes"
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m, "./cmd/regent", "./cmd/regent-keeper") }

func cluster(t *testing.T) sandbox.Options {
	t.Helper()
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	return sandbox.Options{
		Dir: filepath.Join(pgtest.SocketDir(t), "c"), Bin: filepath.Dir(pgtest.Binary(t, "regent")), PGBin: pgtest.BinDir(t),
		TTL: 10 * time.Second, RetryTimeout: 3 * time.Second, Sync: true,
	}
}

func TestTheDeprecatedSoakRuns(t *testing.T) {
	o := cluster(t)
	o.Dir = filepath.Dir(o.Dir)
	r, err := Soak(t.Context(), SoakOptions{Strikes: 1, Seed: 7, Only: []string{"clean stop"}, Cluster: o})
	var text bytes.Buffer
	r.Text(&text)
	if err != nil || r.Acked == 0 || len(r.Kinds) != 1 || r.Mode != "synchronous" || !strings.Contains(text.String(), "0 violations") {
		t.Errorf("%v: %+v", err, r)
	}
}

func TestTheDeprecatedArenaJudgesATrial(t *testing.T) {
	c, err := sandbox.New(cluster(t))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	if err := c.PowerOn(); err != nil {
		t.Fatal(err)
	}
	a := NewArena(c)
	var trial Trial
	err = a.Run(t.Context(), func(ctx context.Context) (err error) {
		trial, err = a.Try(ctx, Fault{Name: "restart", Strike: func(ctx context.Context, _ *Arena, n *sandbox.Node, s *Strike) error {
			s.Node = n.Name()
			if err := n.StopAgent(ctx); err != nil {
				return err
			}
			return n.PowerOn()
		}})
		return err
	})
	if err != nil || !trial.FailedOver() || len(trial.Verdict.Lost) > 0 || trial.Verdict.Outage.Length() == 0 {
		t.Errorf("%v: %+v", err, trial)
	}
	if replays, err := a.Replays(t.Context()); err != nil || len(replays) != 3 {
		t.Errorf("%q, %v", replays, err)
	}
}
