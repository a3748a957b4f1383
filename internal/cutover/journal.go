package cutover

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/explain/replay"
)

// Journal records each step before it is taken, and its outcome. A failure to write stops nothing (S19).
type Journal interface {
	Decided(cutover.Situation, cutover.Decision)
	Ended(cutover.Step, error)
	// Close releases the journal's resources. The next step reopens it.
	Close()
}

const (
	journalSize = 16 << 20
	// repeatEvery is how often a step is journaled if it keeps failing in the same way.
	repeatEvery = time.Minute
	syncWithin  = 2 * time.Second
)

// DiskJournal is the Journal inside an agent's journal directory. The first step creates it, so most clusters have
// none.
type DiskJournal struct {
	Dir string
	// Program is the hash of the running binary.
	Program string
	Log     *slog.Logger

	open    *journal.Journal
	stop    context.CancelFunc
	writing sync.WaitGroup

	last     cutover.Decision
	lastAt   time.Time
	failure  string
	repeated bool
}

// Decided implements Journal.
func (j *DiskJournal) Decided(s cutover.Situation, d cutover.Decision) {
	if j.repeated = d == j.last && j.failure != "" && time.Since(j.lastAt) < repeatEvery; j.repeated {
		return
	}
	j.last, j.lastAt, j.failure = d, time.Now(), ""
	j.append(replay.KindStep, replay.Step{Program: j.Program, Situation: withoutBulk(s), Decision: d})
}

// Ended implements Journal.
func (j *DiskJournal) Ended(step cutover.Step, err error) {
	o := replay.Outcome{Step: step, Overtaken: errors.Is(err, ErrOvertaken)}
	if err != nil {
		o.Error = err.Error()
	}
	if !j.repeated || o.Error != j.failure {
		j.append(replay.KindOutcome, o)
	}
	j.failure = o.Error
}

// withoutBulk removes the fields that no decision reads and that may hold secrets.
func withoutBulk(s cutover.Situation) cutover.Situation {
	s.Note.Config = ""
	changes := []*cutover.Change{&s.Record.Change, &s.Note.Record.Change}
	if p := s.Record.Proposed; p != nil {
		s.Record.Proposed = new(*p)
		changes = append(changes, s.Record.Proposed)
	}
	for _, c := range changes {
		c.Saved, c.Restore.Args = nil, nil
	}
	return s
}

func (j *DiskJournal) append(kind string, content any) {
	payload, err := json.Marshal(content)
	if err == nil && j.open == nil {
		err = j.begin()
	}
	if err == nil {
		_, err = j.open.Append(journal.Record{Kind: kind, At: mono.Now(), Wall: time.Now().UnixNano(), Boot: mono.BootID(), Payload: payload})
	}
	if err == nil && kind == replay.KindStep {
		ctx, cancel := context.WithTimeout(context.Background(), syncWithin)
		defer cancel()
		err = j.open.Sync(ctx)
	}
	if err != nil {
		j.Log.Warn("a step of an upgrade or restore could not be journaled", "err", err)
	}
}

func (j *DiskJournal) begin() error {
	open, _, err := journal.Open(replay.StepsDir(j.Dir), journal.Options{MaxSize: journalSize, Logger: j.Log})
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	j.open, j.stop = open, stop
	j.writing.Go(func() {
		if err := open.Run(ctx); err != nil {
			j.Log.Warn("the journal of upgrades and restores could not be closed", "err", err)
		}
	})
	return nil
}

// Close implements Journal.
func (j *DiskJournal) Close() {
	if j.open != nil {
		j.stop()
		j.writing.Wait()
		j.open = nil
	}
}
