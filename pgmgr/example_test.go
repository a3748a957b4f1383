package pgmgr_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// stopped stands in for a keeper.Client whose server is down.
type stopped struct{ pgmgr.Postmaster }

func (stopped) Status(context.Context) (keeper.Status, error) { return keeper.Status{}, nil }

// An operation checks the state first, and its error has a class that says whether to try again.
func Example() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	m, err := pgmgr.New(pgmgr.Config{
		Name: "pg1", Port: 5432, DataDir: filepath.Join(dir, "data"), RunDir: filepath.Join(dir, "run"),
		Superuser: pgmgr.Credentials{Username: "postgres"}, Replication: pgmgr.Credentials{Username: "replicator"},
	}, stopped{}, slog.Default())
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	defer m.Close(ctx)

	state, _ := m.Observe(ctx)
	fmt.Println("data:", state.Data.Content, "running:", state.Running)
	_, err = m.Promote(ctx, keeper.Grant{}, nil)
	fmt.Println(pgmgr.ClassOf(err), "-", err)
	// Output:
	// data: empty running: false
	// refused - promote: refused: no server is running
}
