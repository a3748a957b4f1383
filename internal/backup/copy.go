package backup

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	agents "github.com/pgregent/regent/internal/cutover"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/restore"
)

// LocalServer is what a restore needs of this host's member. The dynamic configuration is read from its copy in the data directory.
func LocalServer(ctx context.Context, c *config.Config) pgmgr.Config {
	c, _ = agents.WithPrograms(ctx, c) // on an error the file's binaries are used, and a backup of another version is refused
	shared, err := os.ReadFile(filepath.Join(c.Postgres.DataDir, "patroni.dynamic.json"))
	d, problems := config.ParseDynamic(shared)
	if err != nil || config.Errors(problems) != nil {
		d, _ = config.ParseDynamic(c.Bootstrap.DCS) // `config validate` reports its problems
	}
	s, _ := config.Effective(c, d, 0)
	return s.ForRestore(c, OwnerOf(s.Postgres.DataDir))
}

// Verify prints the progress and the findings of a verification, but not its verdict.
func Verify(ctx context.Context, a *session.App, cfg pgmgr.Config, o restore.SideRestore) (restore.Verification, error) {
	began := a.Env.Now()
	var g pgmgr.Gauge
	stop := ReportProgress(ctx, a, &g)
	v, err := restore.VerifyBackup(ctx, cfg, o, &g, a.Env.Log)
	stop()
	result, _, _ := strings.Cut(v.Result, events.ResultWarning)
	if !v.Recent.IsZero() {
		a.Printf("%s was restored in %s: %s.\nThe restored data is %s old.\n", strings.TrimSpace("Backup "+v.Backup),
			v.Restoring.Round(100*time.Millisecond), result, max(0, began.Sub(v.Recent)).Round(time.Second))
	}
	for _, passed := range v.Passed {
		a.Printf("%s.\n", passed)
	}
	for _, note := range v.Notes {
		a.Printf("Note: %s.\n", note)
	}
	PrintWarning(a, v.Result)
	return v, err
}

// ReportProgress prints each new step, and how far it is every ten seconds, until stop is called.
func ReportProgress(ctx context.Context, a *session.App, g *pgmgr.Gauge) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var telling sync.WaitGroup
	telling.Go(func() {
		step, told := "", a.Env.Now()
		for routines.Pause(ctx, time.Second); ctx.Err() == nil; routines.Pause(ctx, time.Second) {
			h := g.Look()
			if h.Step == "" || h.Step == step && a.Env.Now().Sub(told) < 10*time.Second {
				continue
			}
			step, told = h.Step, a.Env.Now()
			switch {
			case h.Of > 0:
				a.Printf("%s: %s of %s\n", step, events.Size(h.Bytes), events.Size(h.Of))
			case h.Bytes > 0:
				a.Printf("%s: %s\n", step, events.Size(h.Bytes))
			default:
				a.Println(step)
			}
		}
	})
	return func() { cancel(); telling.Wait() }
}

// PrintWarning prints the warning in a restore's result, if it has one.
// PrintWarning prints the warning in a restore's result, if it has one.
func PrintWarning(a *session.App, result string) {
	if _, warning, found := strings.Cut(result, events.ResultWarning); found {
		a.Printf("Warning: %s.\n", session.Printable(warning))
	}
}
