package inspect

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/explain/replay"
	"github.com/pgregent/regent/internal/explain/story"
)

// What the journal commands do with the steps of upgrades and restores.

func showSteps(a *session.App, dir string, o showOptions, since, until time.Time) error {
	steps, err := replay.Steps(dir)
	if err != nil {
		return err
	}
	out := lastLines{app: a, max: o.last}
	for _, t := range steps {
		if t.Began.Before(since) || !until.IsZero() && t.Began.After(until) {
			continue
		}
		step := scrub.Messages(o.secrets, story.StepOf(t))
		line := []byte(step.Line(a.Env.Now().Location()))
		if o.format == "json" {
			if line, err = json.Marshal(step); err != nil {
				return fmt.Errorf("encode step %d: %w", t.Seq, err)
			}
		}
		out.add(string(line))
	}
	out.end()
	return nil
}

func verifySteps(a *session.App, dir string) error {
	dir = replay.StepsDir(dir)
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return verifyJournal(a, dir, "Steps of upgrades and restores:\n")
}

func replaySteps(a *session.App, dir, program string) error {
	compared, uncounted, err := replay.CheckSteps(dir, program)
	if err != nil {
		return fmt.Errorf("replay journal %s: %w", dir, err)
	}
	if compared+uncounted > 0 {
		a.Printf("%d steps of upgrades and restores compared and equal; %d of another build not compared.\n", compared, uncounted)
	}
	return nil
}
