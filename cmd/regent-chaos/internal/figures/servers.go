package figures

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/chaos/arena"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/workload"
)

// perHost is how long the writer tries each member in the long events. With the usual timeout, the outage after a silent death
// would say more about the client than about the cluster.
const perHost = 150 * time.Millisecond

// agents are three members of Regent or of Patroni, on etcd.
type agents struct {
	session *live.Session
	program sandbox.Program
}

// newAgents returns when all members stream. Call close also after an error.
func newAgents(ctx context.Context, o live.Options, subject string, long bool) (servers, error) {
	o.OneWriter, o.Once, o.KeepSettings = true, true, true
	if long {
		o.RemoteWriter = perHost
	}
	a := &agents{session: live.NewSession(o), program: sandbox.Regent}
	if subject == patroni {
		a.program = sandbox.Patroni
	}
	_, err := a.play(ctx, event{name: "start", steps: "wait 1ms"})
	return a, err
}

func (a *agents) DSN() string { return a.session.Cluster().DSN() }

func (a *agents) close() error { return a.session.Close(false) }

func (a *agents) play(ctx context.Context, e event) (Trial, error) {
	if a.program == sandbox.Patroni { // it is not held to Regent's guarantees, so these are only counted
		e.steps += "; allow lost rows; allow two primaries"
	}
	script, err := live.Compose(e.name, e.steps)
	if err != nil {
		return Trial{}, err
	}
	r := a.session.Play(ctx, script, sandbox.Etcd3Store, a.program)
	if r.Undone || r.Outcome == live.NotRun && !r.Unwatched {
		return Trial{}, errors.New(strings.Join(r.Why, "; "))
	}
	if r.Outcome == live.Broken {
		err = errors.New(strings.Join(r.Why, "; "))
	}
	return Trial{Outage: r.Outage, Lost: r.Lost, Two: r.Two}, err
}

// bareServers are a primary and a standby without agents.
type bareServers struct {
	*sandbox.Bare
	load    *arena.Load
	alive   context.Context // ends with close; a server ends with the context that it was started with
	stop    context.CancelFunc
	clients sync.WaitGroup
	loaded  error
}

// newBare returns when the standby streams. The servers end with ctx at the latest.
func newBare(ctx context.Context, o live.Options) (servers, error) {
	b, err := sandbox.NewBare(ctx, sandbox.Options{Dir: filepath.Join(o.Dir, "bare"), PGBin: o.PGBin})
	if err != nil {
		return nil, err
	}
	s := &bareServers{Bare: b, load: arena.NewLoad(b, workload.WriterConfig{})}
	s.alive, s.stop = context.WithCancel(ctx)
	s.clients.Go(func() {
		s.loaded = s.load.Run(s.alive, func(ctx context.Context) error {
			<-ctx.Done()
			return nil
		})
	})
	return s, nil
}

func (s *bareServers) close() error {
	s.stop()
	s.clients.Wait()
	return errors.Join(s.loaded, s.Close())
}

// bareSwitchover takes a checkpoint while the server still serves clients, as the agents do.
func bareSwitchover(b *sandbox.Bare, ctx context.Context) error {
	if err := b.Checkpoint(ctx); err != nil {
		return err
	}
	return b.StopAndPromote(ctx)
}

func (s *bareServers) play(ctx context.Context, e event) (Trial, error) {
	if err := s.load.AwaitSteady(ctx); err != nil {
		return Trial{}, err
	}
	from := s.load.Now()
	if err := e.onBare(s.Bare, s.alive); err != nil {
		return Trial{}, err
	}
	if err := s.load.AwaitSteady(ctx); err != nil {
		return Trial{}, err
	}
	t := Trial{Outage: s.load.Writer.Log().LongestGap(from, s.load.Now()).Length()}
	if e.name == crash {
		return t, s.AwaitStreaming(ctx)
	}
	return t, s.Rejoin(s.alive)
}
