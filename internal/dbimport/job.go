package dbimport

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pgregent/regent/internal/client/session"
)

const (
	// tidyWithin limits the steps that must be tried even after an interruption.
	tidyWithin = 30 * time.Second
	// tick is the pause between two looks at something that takes milliseconds.
	tick = 10 * time.Millisecond
)

// Options are the flags of `regent import`, whose help describes them.
type Options struct {
	Check, CutOver, Abandon, Dump bool
	Force, AcceptSortOrder        bool
	Into, Owner                   string
	Timeout                       time.Duration
}

// Run begins, continues or ends the import of a database.
func Run(ctx context.Context, s *session.Session, from Source, o Options) error {
	j := &job{Options: o, app: s.App, session: s, from: from}
	j.proof.equal, j.proof.rows = map[string]string{}, map[string]int64{}
	defer j.disconnect()
	return j.run(ctx)
}

// job is one invocation.
type job struct {
	Options
	app     *session.App
	session *session.Session
	from    Source
	// src is a session in the source database. side is one in another database of that server, which stays open to its owner.
	src, side *conn
	// admin is a session on the cluster's primary, and holds the import's lock. dst is one in the copy, on the same server.
	admin, dst *conn
	cluster    session.Cluster
	primary    session.Member
	// rec is nil while no import is under way.
	rec *record
	// plan is set once the operator has agreed to a new import.
	plan *plan
	// schema is the dump of the source's schema.
	schema *os.File
	// ownSettings replace the superuser's computing settings by its final ones.
	ownSettings string
	workers     []worker
	proof       proof
	saying      sync.Mutex
}

func (j *job) run(ctx context.Context) error {
	if j.session.Config.Postgres.DataDir == "" {
		return session.Fail("An import needs the configuration of a member on this host, with postgresql.data_dir: give its file by -c")
	}
	if err := j.connectCluster(ctx); err != nil {
		return err
	}
	if j.Abandon {
		return j.abandonImport(ctx)
	}
	if err := j.connectSource(ctx); err != nil && j.rec != nil && j.rec.renamed && j.from.id == "" {
		return fmt.Errorf("%w\nThe cut-over has happened. If the source is gone for good, --abandon finishes the clean-up without it", err)
	} else if err != nil {
		return err
	}
	switch {
	case j.rec != nil && j.rec.renamed:
		return j.conclude(ctx)
	case j.CutOver:
		return j.cutOverNow(ctx)
	case j.rec != nil && j.rec.Subscribed && (j.Check || j.Dump):
		return session.Fail("An import of %s is under way. Continue it without --check and --dump, or end it with --abandon", j.rec.Address)
	case j.rec == nil || !j.rec.Subscribed:
		if err := j.checkAndAsk(ctx); err != nil || j.Check {
			return err
		}
	}
	if j.Dump {
		return j.dumpAndRestore(ctx)
	}
	return j.copyThroughFailovers(ctx)
}

// connectSource logs in to the source, and opens it if an earlier run was killed while it was closed.
func (j *job) connectSource(ctx context.Context) (err error) {
	if err := j.connectSide(ctx); err != nil {
		return err
	}
	if err := j.matchRecord(); err != nil {
		return err
	}
	if j.rec != nil && j.rec.renamed {
		j.src, _ = j.from.connect(ctx, j.from.database()) // only a superuser still can; conclude does without
		return nil
	}
	if j.rec != nil && j.rec.Before != nil && j.Check {
		return session.Fail("A cut-over was killed, and THE SOURCE MAY STILL BE CLOSED. Run the command without --check, which opens it")
	}
	if j.rec != nil && j.rec.Before != nil {
		if err := steps(ctx, j.reopen, j.writeRecord); err != nil {
			return err
		}
	}
	j.src, err = j.from.connect(ctx, j.from.database())
	if code(err) == "53300" {
		return session.Fail("The source database takes no connection. If an import of it is complete, that has closed it: %v", err)
	} else if err != nil {
		return fmt.Errorf("log in to the source: %w", err)
	}
	return nil
}

// matchRecord refuses arguments that are not those of the import under way. An import that starts over inherits the options.
func (j *job) matchRecord() error {
	r := j.rec
	switch {
	case r == nil:
		return nil
	case r.Source != j.from.id:
		return session.Fail("An import of another database, %s, is under way. Finish or abandon it first", r.Address)
	case r.Address != j.from.address(): // a restored snapshot has the same identifiers
		return session.Fail("The import under way is from %s. Give that address", r.Address)
	case cmp.Or(j.Into, r.Into) != r.Into || cmp.Or(j.Owner, r.Owner) != r.Owner:
		return session.Fail("The import under way has another --into or --owner. Leave them out, or --abandon it first")
	}
	j.Into, j.Owner = r.Into, r.Owner
	return nil
}

// copyThroughFailovers copies until the copy has caught up, and goes on with the next primary if this one is lost.
func (j *job) copyThroughFailovers(ctx context.Context) error {
	for {
		err := j.copyAndFollow(ctx)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || j.primaryAnswers(ctx) {
			if j.plan != nil && (j.rec == nil || !j.rec.Subscribed) {
				return j.undoStart(ctx, err)
			}
			if ctx.Err() != nil {
				j.say("The import goes on in the background. Run the command again to continue, or add --abandon.")
			}
			return err
		}
		j.say("The connection to %s was lost. Waiting for the primary.", j.primary.Name)
		j.disconnect()
		if err := j.awaitCluster(ctx, 5*time.Minute); err != nil {
			return session.Fail("%v\nWhen the cluster has a primary, run the command again", err)
		}
		if err := j.connectSource(ctx); err != nil {
			return err
		}
	}
}

func (j *job) copyAndFollow(ctx context.Context) error {
	if j.rec == nil || !j.rec.Subscribed {
		if j.plan == nil {
			return session.Fail("The new primary lacks the import. Run the command again, which starts it over")
		}
		if err := steps(ctx, j.start, j.resume, j.catchUp, j.watchSource); err != nil {
			return err
		}
	} else if err := j.follow(ctx); err != nil {
		return err
	}
	j.say("The copy has caught up, and replication goes on. Run this again to see its state. To move the application, add --cut-over.")
	return nil
}

func (j *job) ask(ctx context.Context, question string) error {
	if j.Force {
		return nil
	}
	return j.app.Insist(ctx, question, "Aborted. Nothing was changed")
}

// say prints a line. Names from the source must not be able to control the terminal.
func (j *job) say(format string, args ...any) {
	j.saying.Lock()
	defer j.saying.Unlock()
	j.app.Println(session.Printable(fmt.Sprintf(format, args...)))
}

func (j *job) warn(format string, args ...any) {
	j.app.Errorf("WARNING: %s\n", session.Printable(strings.ReplaceAll(fmt.Sprintf(format, args...), "\t", " ")))
}

func (j *job) disconnect() {
	j.closeWorkers()
	_ = j.schema.Close() // it is only read by now, or nil
	for _, c := range []**conn{&j.dst, &j.src, &j.side, &j.admin} {
		(*c).close()
		*c = nil
	}
}

// regardless returns a context for what must be tried even after an interruption.
func regardless(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), tidyWithin)
}

// steps runs each step, until one fails.
func steps(ctx context.Context, all ...func(context.Context) error) error {
	for _, step := range all {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// together runs steps at once. A failure ends the sessions that the others are using.
func together(ctx context.Context, all ...func(context.Context) error) error {
	running, ctx := errgroup.WithContext(ctx)
	for _, step := range all {
		running.Go(func() error { return step(ctx) })
	}
	return running.Wait()
}
