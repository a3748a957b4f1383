package live

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

// localWriter is a writer on a member's own host. A partition cuts it off together with the host, so it is the only
// client that sees what an isolated primary acknowledges.
type localWriter struct {
	who    string
	table  string
	writer *workload.Writer
	lost   []int64 // rows that earlier scripts lost, sorted
}

// The local writers write slowly, so that together they are the smaller part of the load.
const (
	ownEvery  = 20 * time.Millisecond
	anyEvery  = 50 * time.Millisecond
	anyPause  = 100 * time.Millisecond
	tableName = workload.Table + "_%s_%s"
)

// addLocalWriters puts two writers on every member's host. One connects only to that member's PostgreSQL. The other
// uses the DSN with all members.
func (l *lab) addLocalWriters() {
	for _, n := range l.Cluster.Nodes() {
		own := workload.WriterConfig{DSN: n.DSN(), Own: true, Every: ownEvery, Pause: anyPause}
		all := workload.WriterConfig{DSN: l.Cluster.DSN(), Every: anyEvery, Pause: anyPause}
		l.addLocalWriter("own", n, own)
		l.addLocalWriter("any", n, all)
	}
}

func (l *lab) addLocalWriter(kind string, n *sandbox.Node, cfg workload.WriterConfig) {
	cfg.Table = fmt.Sprintf(tableName, n.Name(), kind)
	cfg.Nodes, cfg.Origin = l.Cluster.PortNames(), l.load.Origin
	if l.Net != nil {
		cfg.Dial = l.Host(n.Name()).DialContext
	}
	l.localWriters = append(l.localWriters, &localWriter{
		who: fmt.Sprintf("on the host of %s (%s)", n.Name(), kind), table: cfg.Table, writer: workload.NewWriter(cfg),
	})
}

// runLocalWriters runs the local writers until ctx ends.
func (l *lab) runLocalWriters(ctx context.Context) error {
	var all sync.WaitGroup
	for _, w := range l.localWriters {
		all.Go(func() { _ = w.writer.Run(ctx) }) // returns nil when ctx ends
	}
	<-ctx.Done() // block even if there are no local writers
	all.Wait()
	return nil
}

// localWriterLogs returns what each local writer wrote, and which of its rows still exist.
func (l *lab) localWriterLogs(ctx context.Context) (out []judge.Testimony, err error) {
	for _, w := range l.localWriters {
		t := judge.Testimony{Who: w.who, Writes: w.writer.Log(), Spans: w.writer.Spans(), LostBefore: w.lost}
		if t.Present, err = workload.Rows(ctx, l.Cluster.DSN(), w.table); err != nil {
			return nil, fmt.Errorf("the rows of the writer %s: %w", w.who, err)
		}
		t.Writes.Next = w.writer.Log().Next // rows written since the first read are not foreign
		out = append(out, t)
	}
	return out, nil
}

// rememberLostRows records the rows that a script lost, so that later scripts are not blamed for them.
func (l *lab) rememberLostRows(v judge.Verdict) {
	note := func(lost []int64, seq int64) []int64 {
		lost = append(lost, seq)
		slices.Sort(lost)
		return lost
	}
	for _, a := range v.Lost {
		l.lost = note(l.lost, a.Seq)
	}
	for _, w := range l.localWriters {
		for _, a := range v.LostOf[w.who] {
			w.lost = note(w.lost, a.Seq)
		}
	}
}
