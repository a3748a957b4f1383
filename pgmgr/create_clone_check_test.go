package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/keeper"
)

type noServer struct{ Postmaster }

func (noServer) Status(context.Context) (keeper.Status, error) { return keeper.Status{}, nil }

// halfRewound has the files of a cluster whose rewind was interrupted. Its verdict is "clone", without a look at any server.
func halfRewound(t *testing.T) *Manager {
	root, login := t.TempDir(), Credentials{Username: "postgres"}
	cfg := Config{
		BinDir: root, DataDir: root + "/data", RunDir: root + "/run", Name: "n", Port: 1, Superuser: login, Replication: login,
		Parameters: map[string]string{"unix_socket_directories": root}, UseUnixSocket: true,
	}
	m, err := New(cfg, noServer{}, slog.New(slog.DiscardHandler))
	for _, name := range []string{"PG_VERSION", LiveControl, "base/1/1"} {
		path := cfg.DataPath(name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("15\n"), 0o600))
	}
	if err != nil || m.Mark(VerbRewind) != nil {
		t.Fatal("cannot make the data directory: ", err)
	}
	return m
}

func TestEachWayToADeletionObeysTheLastCheck(t *testing.T) {
	source := events.Upstream{Name: "b", Host: t.TempDir(), Port: 1} // no server has its socket there
	makesRoom := func(method Method) func(*Manager, CloneOptions) error {
		return func(m *Manager, o CloneOptions) error {
			return m.makeRoom(t.Context(), method, Copying{warrant: m.warrant(source, o)})
		}
	}
	for name, act := range map[string]func(*Manager, CloneOptions) error{
		"the check before the stop": func(m *Manager, o CloneOptions) error { return m.CheckClone(t.Context(), source, o) },
		"the start of a copy":       func(m *Manager, o CloneOptions) error { return m.Clone(t.Context(), source, o) },
		"the deletion":              makesRoom(Method{}),
		"a method that overwrites":  makesRoom(Method{Command: "restore", KeepData: true}),
	} {
		for _, cause := range []events.ReplaceCause{events.ReplaceWALRemoved, events.ReplaceRewound} {
			m := halfRewound(t)
			err := act(m, CloneOptions{Replace: true, Cause: cause})
			refused := errors.Is(err, ErrRefused) && strings.Contains(fmt.Sprint(err), "does not confirm")
			if !refused || !disk.Exists(m.Config().DataPath("base/1/1")) {
				t.Errorf("%s, for %s: %v", name, cause, err)
			}
		}
	}
	m := halfRewound(t)
	err := makesRoom(Method{})(m, CloneOptions{Replace: true, Cause: events.ReplaceDiverged})
	if err != nil || disk.Exists(m.Config().DataPath("base/1/1")) {
		t.Errorf("the data is kept although the check confirms the cause: %v", err)
	}
}
