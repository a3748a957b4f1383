package agent

import (
	"bufio"
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// An agent may die at any moment after a promotion, so its keeper must already know the stop callback.
func TestTheKeeperKnowsTheStopCallbackWithTheFirstGrant(t *testing.T) {
	grant := keeper.Grant{Revision: 1, Deadline: 1, Budget: 1}
	for name, call := range map[string]func(context.Context, *Keeper) error{
		"promote": func(ctx context.Context, k *Keeper) error { return k.Promote(ctx, grant) },
		"extend":  func(ctx context.Context, k *Keeper) error { return k.Extend(ctx, grant) },
		"start": func(ctx context.Context, k *Keeper) error {
			_, err := k.Start(ctx, keeper.StartRequest{Grant: &grant})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			run := pgtest.SocketDir(t)
			heard := listenAsKeeper(t, run)
			client, err := keeper.Connect(t.Context(), run)
			if err != nil {
				t.Fatal(err)
			}
			k := NewKeeper(keeper.LaunchConfig{RunDir: run}, slog.New(slog.DiscardHandler))
			k.client = client
			k.Farewell(&keeper.Command{Args: []string{"/bin/true"}})
			if err := call(t.Context(), k); err != nil {
				t.Fatal(err)
			}
			if err := k.Close(); err != nil {
				t.Fatal(err)
			}
			want := []keeper.Op{keeper.OpAttach, keeper.Op(name), keeper.OpPromise}
			if got := heard(); !slices.Equal(got, want) {
				t.Errorf("the keeper heard %v, not %v", got, want)
			}
		})
	}
}

// listenAsKeeper accepts all requests of one client. The result returns them afterwards.
func listenAsKeeper(t *testing.T, run string) func() []keeper.Op {
	t.Helper()
	path, err := keeper.SocketPath(run)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	var served sync.WaitGroup
	var heard []keeper.Op
	served.Go(func() {
		conn, err := l.Accept()
		if err != nil {
			return // the test has ended without a client
		}
		defer func() { _ = conn.Close() }() // the client has hung up
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			var r keeper.Request
			if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
				t.Error(err)
				return
			}
			heard = append(heard, r.Op)
			answer, err := keeper.Line(keeper.Message{ID: r.ID, Status: &keeper.Status{Protocol: keeper.Protocol}})
			if err == nil {
				_, err = conn.Write(answer)
			}
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	t.Cleanup(func() { _ = l.Close(); served.Wait() })
	return func() []keeper.Op { served.Wait(); return heard }
}
