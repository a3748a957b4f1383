package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/chaos/arena"
	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/workload"
)

// The lines of the floor.
const (
	floorSwitchover = "floor: switchover of bare PostgreSQL"
	floorStop       = "floor: clean stop of bare PostgreSQL"
	floorCrash      = "floor: postmaster SIGKILL of bare PostgreSQL"
)

// benchFloor measures how long PostgreSQL itself needs for each operation. It uses two servers without agents, under
// the same writer and watcher. No time is spent on detection, consensus or fencing.
func (o Options) benchFloor(ctx context.Context) (lines []Line, err error) {
	names := slices.DeleteFunc([]string{floorSwitchover, floorStop, floorCrash}, func(name string) bool { return !o.wanted(name) })
	if len(names) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(1+len(names)*o.Runs)*settleTimeout)
	defer cancel()
	bare, err := sandbox.NewBare(ctx, o.options("floor"))
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, bare.Tail(15))
		}
		err = errors.Join(err, bare.Close())
	}()
	f := floor{Options: o, bare: bare, load: arena.NewLoad(bare, workload.WriterConfig{})}
	err = f.load.Run(ctx, func(ctx context.Context) error {
		for _, name := range names {
			line, err := f.measure(ctx, name)
			lines = append(lines, line)
			if err != nil {
				return fmt.Errorf("measure %q: %w", name, err)
			}
		}
		return nil
	})
	return lines, err
}

// floor is a measurement of bare servers under load.
type floor struct {
	Options
	bare *sandbox.Bare
	load *arena.Load
}

// deed returns the operation on the servers, and the function that restores them afterwards.
func (f *floor) deed(name string) (do, heal func(context.Context) error) {
	switch name {
	case floorCrash:
		return f.bare.Crash, f.bare.AwaitStreaming
	case floorStop:
		return f.bare.StopAndPromote, f.bare.Rejoin
	default:
		// Checkpoint while the server still serves clients, so that the shutdown checkpoint is short.
		return func(ctx context.Context) error {
			return errors.Join(f.bare.Checkpoint(ctx), f.bare.StopAndPromote(ctx))
		}, f.bare.Rejoin
	}
}

func (f *floor) measure(ctx context.Context, name string) (line Line, err error) {
	line = Line{Name: name, Goal: "(the floor)", Unit: "ms"}
	line.busy()
	defer line.busy()
	do, heal := f.deed(name)
	for i := range f.Runs {
		if err := f.load.AwaitSteady(ctx); err != nil {
			return line, err
		}
		from := f.load.Now()
		if err := do(ctx); err != nil {
			return line, err
		}
		if err := f.load.AwaitSteady(ctx); err != nil {
			return line, err
		}
		outage := f.load.Writer.Log().LongestGap(from, f.load.Now()).Length()
		line.add(millis(outage))
		f.say(name, i+1, "outage %s", outage.Round(time.Millisecond))
		if err := heal(ctx); err != nil {
			return line, err
		}
	}
	return line, nil
}
