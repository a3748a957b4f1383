package live

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"github.com/pgregent/regent/internal/sandbox"
)

// trapVerbs returns the steps that kill a process in the middle of an operation, which ordinary steps are too slow for.
func trapVerbs() []Verb {
	return []Verb{
		{Form: "set a trap when NODE logs TEXT kill PART of NODE", Ours: true, do: trapOnLog,
			Doc: "Polls that agent's log every millisecond, and kills as soon as the text appears."},
		{Form: "set a trap when NODE runs PART kill PART of NODE", do: trapOnProcess,
			Doc: "The same, as soon as such a process exists on that node."},
		{Form: "a trap has sprung", Doc: "One of the traps has fired, and its kill succeeded.",
			holds: func(c call) error { return c.trapState() }},
	}
}

// trap is a kill that waits for a condition.
type trap struct {
	what string
	done chan struct{} // closed when the trap has fired or the script has ended
	err  error         // nil if the kill succeeded; valid once done is closed
}

var errNotSprung = errors.New("the moment hasn't come")

func (r *run) trapState() error {
	if len(r.traps) == 0 {
		return errors.New("there is no trap")
	}
	var errs []error
	for _, t := range r.traps {
		err := errNotSprung
		select {
		case <-t.done:
			err = t.err
		default:
		}
		if err == nil {
			return nil
		}
		errs = append(errs, fmt.Errorf("trap (%s): %w", t.what, err))
	}
	return errors.Join(errs...)
}

// setTrap polls now until it returns true or the script ends, and kills the part of the second member in the first case.
func (c call) setTrap(what string, now func() bool) {
	t := &trap{what: what, done: make(chan struct{}), err: errNotSprung}
	c.traps = append(c.traps, t)
	c.work.Go(func() {
		defer close(t.done)
		for !now() {
			if sandbox.Pause(c.over, trapEvery) != nil {
				return
			}
		}
		t.err = killPart(c.other, c.part)
	})
}

func trapOnLog(c call) error {
	file, err := os.Open(c.node.LogFile())
	if err != nil {
		return err
	}
	at, err := file.Seek(0, 2)
	if err != nil {
		return errors.Join(err, file.Close())
	}
	c.undo = append(c.undo, file.Close)
	var seen []byte
	buf := make([]byte, 64<<10)
	c.setTrap(fmt.Sprintf("%s logs %q", c.args[0], c.args[1]), func() bool {
		n, _ := file.ReadAt(buf, at) // EOF is expected
		at += int64(n)
		seen = append(seen, buf[:n]...)
		return bytes.Contains(seen, []byte(c.args[1]))
	})
	return nil
}

func trapOnProcess(c call) error {
	c.setTrap(fmt.Sprintf("%s runs %s", c.args[0], c.args[1]),
		func() bool { return len(c.node.Find(sandbox.Part(c.args[1]))) > 0 })
	return nil
}
