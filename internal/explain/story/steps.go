package story

import (
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/explain/replay"
)

// Step is one step of an upgrade or restore.
type Step struct {
	Seq     uint64    `json:"seq"`
	Time    time.Time `json:"time"`
	Command string    `json:"command"`
	Step    string    `json:"step"`
	Reason  string    `json:"reason"`
	// Took is zero while it has not ended. Error is why it failed.
	Took  time.Duration `json:"took,omitempty"`
	Error string        `json:"error,omitempty"`
}

// StepOf converts a journaled step.
func StepOf(t replay.Taken) Step {
	s := Step{Seq: t.Seq, Time: t.Began, Command: string(t.Change().Kind), Step: string(t.Decision.Step), Reason: t.Decision.Why}
	if Failed(t) {
		s.Error = t.Error
	}
	if !t.Ended.IsZero() {
		s.Took = t.Ended.Sub(t.Began)
	}
	return s
}

// Failed reports whether a step failed. Being cancelled by a newer record is not a failure: the step may have written
// that record itself.
func Failed(t replay.Taken) bool { return t.Error != "" && !t.Overtaken }

var (
	logPrefix  = regexp.MustCompile(`\d{4}-\d\d-\d\d [\d:.]+ \S+ \[\d+\] `)
	logRoutine = regexp.MustCompile(`LOG: +(starting PostgreSQL|listening on) [^|]*\| | \| LOG: +database system is shut down`)
)

// Gist shortens an error that quotes PostgreSQL's log. It removes the timestamps, and the lines that every start
// prints.
func Gist(failure string) string {
	return logRoutine.ReplaceAllString(logPrefix.ReplaceAllString(failure, ""), "")
}

// Line formats the step as one line.
func (s Step) Line(zone *time.Location) string {
	line := fmt.Sprintf("%s  %s #%d  %s  =>  %s", s.Time.In(zone).Format(TimeLayout), s.Command, s.Seq, s.Reason, s.Step)
	if s.Error != "" {
		line += "  FAILED: " + s.Error
	} else if s.Took >= time.Second {
		line += "  (" + short(s.Took) + ")"
	}
	return oneLine(line)
}

// stepsMatterFor is how long after its last step an upgrade or restore is still part of an answer.
const stepsMatterFor = time.Hour

// withSteps adds the latest steps of an upgrade or restore. If the state machine was suspended at that time, they
// replace the answer.
func (a Answer) withSteps(dir string) (Answer, error) {
	all, err := replay.Steps(dir)
	later := slices.IndexFunc(all, func(t replay.Taken) bool { return t.Began.After(a.At) })
	if later >= 0 && !a.Now {
		all = all[:later]
	}
	if err != nil || len(all) == 0 {
		return a, err
	}
	last := all[len(all)-1]
	resumed := last.Error == "" && !last.Ended.IsZero() &&
		(last.Decision.Step == cutover.Resume || last.Decision.Step == cutover.Lead && !last.Change().Races())
	if last.Situation.Note.Suspended && !resumed && !a.Time.After(last.Began) {
		a = suspended(a, last, later < 0)
	} else if a.At.Sub(last.Began) > stepsMatterFor {
		return a, nil
	}
	for _, t := range all[max(len(all)-maxTurns, 0):] {
		a.Steps = append(a.Steps, StepOf(t))
	}
	return a, nil
}

func suspended(before Answer, t replay.Taken, ends bool) Answer {
	kind := t.Change().Kind
	a := Answer{
		Member: t.Situation.Self, At: before.At, Now: before.Now, Known: true, Seq: before.Seq, Time: t.Began, Ends: ends, Turns: before.Turns,
		Phase: events.PhaseAside, Rule: fmt.Sprintf("%s/%s", kind, t.Decision.Step), Reason: t.Decision.Why,
		Unsure: "The state machine is suspended while the data is replaced.",
		Brief: Brief{What: fmt.Sprintf("%s is suspended for regent %s.", t.Situation.Self, kind), Why: t.Decision.Why,
			Do: "Wait: it continues by itself."},
	}
	if Failed(t) {
		a.Brief.Why, a.Brief.Trouble = fmt.Sprintf("it has failed to %s: %s", t.Decision.Step, t.Error), true
		a.Brief.Do = "If that keeps happening, fix the cause: the agent tries again."
	}
	return a
}
