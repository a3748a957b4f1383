package testbed

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

// MinRate is how many times a second the watcher must probe each member for a verdict to count.
const MinRate = 100

// steadyAfter is how many acknowledged inserts make a steady writer.
const steadyAfter = 40

// Load is a writer that inserts numbered rows, and a watcher that asks every server for its role.
type Load struct {
	Writer  *workload.Writer
	Watcher *workload.Watcher
	// Origin is the moment from which all their times count.
	Origin time.Time

	cluster *sandbox.Cluster
}

// NewLoad returns clients that have not started. It fills in where the writer connects to; the rest of w is the caller's.
func NewLoad(c *sandbox.Cluster, w workload.WriterConfig) *Load {
	w.DSN, w.Nodes, w.Origin = c.DSN(), c.PortNames(), time.Now()
	return &Load{Writer: workload.NewWriter(w), Watcher: workload.NewWatcher(w.Origin, c.Targets()), Origin: w.Origin, cluster: c}
}

// Now is the time since Origin.
func (l *Load) Now() time.Duration { return time.Since(l.Origin) }

// Run runs the clients while body runs, and returns when they have ended.
func (l *Load) Run(ctx context.Context, body func(context.Context) error) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var written, watched error
	var clients sync.WaitGroup
	clients.Go(func() { written = l.Writer.Run(ctx) })
	clients.Go(func() { watched = l.Watcher.Run(ctx) })
	err := body(ctx)
	stop()
	clients.Wait()
	return errors.Join(err, written, watched)
}

// AwaitSteady returns when a number of inserts that were sent from now on have been acknowledged.
func (l *Load) AwaitSteady(ctx context.Context) error {
	return l.Writer.Await(ctx, steadyAfter, l.Now())
}

// Evidence is what the clients have seen since from, with the rows that are in the table now.
func (l *Load) Evidence(ctx context.Context, from time.Duration) judge.Evidence {
	e := judge.Evidence{
		From: from, To: l.Now(), WatcherSpans: l.Watcher.Spans(), WriterSpans: l.Writer.Spans(), Writes: l.Writer.Log(), MinRate: MinRate,
	}
	for _, t := range l.cluster.Targets() {
		e.Members = append(e.Members, t.Name)
	}
	var err error
	if e.Present, err = workload.Rows(ctx, l.cluster.DSN(), workload.Table); err != nil {
		e.Unread, e.Broken = true, []string{err.Error()}
	}
	e.Writes.Next = l.Writer.Log().Next // rows that were written during the read are the writer's too
	return e
}
