package replay

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm/cutover"
)

// The steps of upgrades and restores have a journal of their own, inside the agent's journal directory (ADR 0035).

// The kinds of its records.
const (
	KindStep    = "step"
	KindOutcome = "outcome"
)

// StepsDir returns the directory of that journal.
func StepsDir(journalDir string) string { return filepath.Join(journalDir, "cutover") }

// Step is the payload of KindStep: a decision and all its inputs.
type Step struct {
	Program   string            `json:"program"`
	Situation cutover.Situation `json:"situation"`
	Decision  cutover.Decision  `json:"decision"`
}

// Outcome is the payload of KindOutcome.
type Outcome struct {
	Step  cutover.Step `json:"step"`
	Error string       `json:"error,omitempty"`
	// Overtaken is set if the error is only that a newer record has cancelled the step.
	Overtaken bool `json:"overtaken,omitempty"`
}

// olderOvertaken is in the error of an overtaken step in the journals of older releases, which lack the field.
const olderOvertaken = "the cluster has gone on meanwhile"

// GapDataReplaced is the reason of the gap that an upgrade or restore leaves in the main journal. Journals store it, so
// it can't be reworded.
const GapDataReplaced = "the data was replaced"

// Taken is a journaled step with its outcome.
type Taken struct {
	Step
	Seq   uint64
	Began time.Time
	// Ended is zero for a wait, and for a step that is under way or was cut short.
	Ended time.Time
	// Error and Overtaken are those of the Outcome.
	Error     string
	Overtaken bool
}

// Change returns the change that the step belongs to.
func (t *Taken) Change() *cutover.Change {
	s := &t.Situation
	switch {
	case s.Record.Proposed != nil && !s.Record.Change.Open():
		return s.Record.Proposed
	case s.Note.Record.Serial > s.Record.Serial:
		return &s.Note.Record.Change
	}
	return &s.Record.Change
}

// Steps reads all steps in an agent's journal directory, oldest first. It skips damaged parts, which `regent journal
// verify` reports.
func Steps(journalDir string) ([]Taken, error) {
	dir := StepsDir(journalDir)
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	var all []Taken
	for e, err := range journal.Read(dir) {
		var damage *journal.Damage
		at := time.Unix(0, e.Wall)
		switch {
		case errors.As(err, &damage):
		case err != nil:
			return nil, fmt.Errorf("read journal %s: %w", dir, err)
		case e.Kind == KindStep:
			if t := (Taken{Seq: e.Seq, Began: at}); json.Unmarshal(e.Payload, &t.Step) == nil {
				all = append(all, t)
			}
		case e.Kind == KindOutcome && len(all) > 0:
			var o Outcome
			if last := &all[len(all)-1]; json.Unmarshal(e.Payload, &o) == nil && o.Step == last.Decision.Step {
				last.Ended, last.Error, last.Overtaken = at, o.Error, o.Overtaken || strings.Contains(o.Error, olderOvertaken)
			}
		}
	}
	return all, nil
}

// CheckSteps recomputes each step that the given binary decided, and stops at the first that differs. It only counts
// the steps of other binaries.
func CheckSteps(journalDir, program string) (compared, uncounted int, err error) {
	steps, err := Steps(journalDir)
	for _, t := range steps {
		if program != AnyProgram && t.Program != program {
			uncounted++
			continue
		}
		if mine := cutover.Next(t.Situation); mine != t.Decision {
			return compared, uncounted, fmt.Errorf("step %d of an upgrade or restore: %w: it has %q (%s), and the replay %q (%s)",
				t.Seq, ErrDiffers, t.Decision.Step, t.Decision.Why, mine.Step, mine.Why)
		}
		compared++
	}
	return compared, uncounted, err
}
