package live

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/internal/sandbox"
)

// Session plays scripts one after the other. It keeps its cluster for as long as the scripts fit it and none fails.
type Session struct {
	o   Options
	lab *lab
	dir string
}

// NewSession returns a session without a cluster. The options that choose rows are ignored.
func NewSession(o Options) *Session { return &Session{o: o} }

// Play plays a script on a cluster of Regent or Patroni, on the given store.
func (s *Session) Play(ctx context.Context, script *Script, store sandbox.StoreKind, program sandbox.Program) Result {
	key := script.labOn(store)
	key.program = program
	return s.play(ctx, pair{script, key})
}

// Cluster is the one that the last script was played on. It is nil if that script broke a guarantee.
func (s *Session) Cluster() *sandbox.Cluster {
	if s.lab == nil {
		return nil
	}
	return s.lab.Cluster
}

// Application is that of Cluster, or nil.
func (s *Session) Application() *ways.Application {
	if s.lab == nil {
		return nil
	}
	return s.lab.app
}

// Stores are the store's servers of Cluster. They are nil with the embedded store.
func (s *Session) Stores() *sandbox.Stores {
	if s.lab == nil {
		return nil
	}
	return s.lab.Stores
}

// StopClients ends the writer and the watcher, which leaves the cluster idle. No script can be played on it afterwards.
func (s *Session) StopClients() {
	if s.lab != nil {
		s.lab.stop()
		s.lab.clients.Wait()
	}
}

// Close ends the cluster. Its directory stays if keep or Options.Keep is set.
func (s *Session) Close(keep bool) error {
	if s.lab == nil {
		return nil
	}
	err := s.lab.close(keep || s.o.Keep)
	s.lab = nil
	return err
}

func (s *Session) notRun(p pair, why ...string) Result {
	r := (&lab{key: p.key, o: s.o}).result(p.script)
	r.Why = why
	return r
}

func (s *Session) play(ctx context.Context, p pair) Result {
	if ctx.Err() != nil {
		return s.notRun(p, fmt.Sprintf("interrupted: %v", context.Cause(ctx)))
	}
	if err := s.open(ctx, p.key); err != nil {
		return s.notRun(p, fmt.Sprintf("create a cluster on %s: %v", p.key.store, err), fmt.Sprint(s.Close(false)))
	}
	result := s.lab.row(ctx, p.script)
	// A failed script may leave the cluster in any state, so the next one gets a new cluster.
	failed := result.Outcome == Broken || result.Outcome == NotRun && p.key.quiet && ctx.Err() == nil
	if failed || result.Tries > 1 && (result.Outcome != Kept || s.o.Keep) {
		result.Folder = s.dir
		err := s.Close(true)
		if p.script.text != "" {
			err = errors.Join(err, os.WriteFile(filepath.Join(s.dir, "script.txt"), []byte(p.script.text), 0o644))
		}
		if err != nil {
			result.Why = append(result.Why, err.Error())
			result.Outcome, result.Unwatched, result.severity = Broken, false, unsafe
		}
	}
	return result
}

// open makes sure that there is a cluster of that kind.
func (s *Session) open(ctx context.Context, key labKey) (err error) {
	if s.lab != nil && s.lab.key == key {
		return nil
	}
	if err := s.Close(false); err != nil {
		return err
	}
	for i := 1; ; i++ { // earlier clusters may have been kept
		s.dir = filepath.Join(s.o.Dir, fmt.Sprintf("l%d", i))
		if _, err := os.Stat(s.dir); err != nil {
			break
		}
	}
	s.lab, err = newLab(ctx, key, s.o, s.dir)
	return err
}
