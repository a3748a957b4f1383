package script

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

const (
	// survivorPoll is the pause between two checks of processes that could not be killed.
	survivorPoll = 50 * time.Millisecond
	// warnEvery is how often the log names them.
	warnEvery = time.Minute
	// saveTimeout is how long a script waits for its lane's file. A virtual IP must go also while the disk hangs.
	saveTimeout = 100 * time.Millisecond
)

// A Lane keeps scripts from overlapping with what an interrupted one has left: processes that the agent may not kill, as
// under sudo, and those of an agent that has died. The background jobs of a script that has ended by itself don't count.
// The caller runs one script of a lane at a time. A nil Lane remembers nothing.
type Lane struct {
	file string
	log  *slog.Logger

	mu      sync.Mutex
	left    processes // of interrupted scripts
	killed  bool      // left has only survivors; what they start from now on is their own business
	current processes // of the running script
	saving  chan struct{}
	warned  time.Time
}

// OpenLane returns a lane that lists its processes in a file, for the next agent. It also works without that file.
func OpenLane(file string, log *slog.Logger) *Lane {
	l := &Lane{file: file, log: log}
	text, _ := os.ReadFile(file) // there is usually none
	if list, sameBoot := strings.CutPrefix(string(text), mono.BootID()); sameBoot {
		for line := range strings.Lines(list) {
			var p process
			if _, err := fmt.Sscan(line, &p.pid, &p.began); err == nil && p.pid > 1 && p.began > 0 {
				l.left = append(l.left, p)
			}
		}
	}
	return l
}

// Adopt counts a script that another process has started as interrupted, unless it ends within the grace period.
func (l *Lane) Adopt(pid int, grace time.Duration) {
	script := processes{identify(pid)}
	script.awaitKillable(grace)
	l.keep(script, false)
}

// Clear kills what interrupted scripts have left, and waits for the end of what it can't kill.
func (l *Lane) Clear(ctx context.Context) error {
	for l != nil {
		survivors := l.survivors(ctx.Err() == nil)
		if len(survivors) == 0 {
			break
		}
		if !routines.Pause(ctx, survivorPoll) {
			return fmt.Errorf("the processes %v of an earlier script still run: %w", survivors.pids(), context.Cause(ctx))
		}
	}
	return nil
}

// survivors returns what is left of interrupted scripts. With kill, it first ends what it can, and warns of the rest.
func (l *Lane) survivors(kill bool) processes {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.left
	if kill && !l.killed {
		l.left, l.killed = l.left.end(0), true
	}
	l.left = l.left.running()
	for _, p := range before {
		if stat := pgproc.StatOf(p.pid); stat.State == "Z" && stat.Starttime == p.began {
			_, _ = syscall.Wait4(p.pid, nil, syscall.WNOHANG, nil) // it is a child if the agent has re-executed itself
		}
	}
	if !slices.Equal(before, l.left) {
		l.save()
	}
	if kill && len(l.left) > 0 && time.Since(l.warned) > warnEvery {
		l.warned = time.Now()
		l.log.Warn("waiting for processes of an earlier script that the agent cannot kill; if they hang, kill them as root",
			"pids", l.left.pids())
	}
	return l.left
}

// track records the processes of the running script.
func (l *Lane) track(current processes) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Equal(l.current, current) {
		l.current = current
		l.save()
	}
}

// keep records that no script runs any more, and what the last one has left.
func (l *Lane) keep(left processes, killed bool) {
	if l == nil {
		return
	}
	l.mu.Lock()
	l.current, l.left, l.killed, l.warned = nil, slices.Concat(l.left, left), killed, time.Time{}
	saved := l.save()
	l.mu.Unlock()
	select {
	case <-saved:
	case <-time.After(saveTimeout):
	}
}

// save updates the file in the background, and returns a channel that is closed when that is done. Called with mu held.
func (l *Lane) save() <-chan struct{} {
	if l.saving == nil {
		l.saving = make(chan struct{})
		go l.writeUntilCurrent()
	}
	return l.saving
}

func (l *Lane) writeUntilCurrent() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for stale := true; stale; {
		all := slices.Concat(l.left, l.current)
		l.mu.Unlock()
		if err := l.write(all); err != nil {
			l.log.Debug("cannot list the processes of a script for the next agent", "err", err)
		}
		l.mu.Lock()
		stale = !slices.Equal(all, slices.Concat(l.left, l.current))
	}
	close(l.saving)
	l.saving = nil
}

// write needs no fsync, because no process outlives the host.
func (l *Lane) write(all processes) error {
	if len(all) == 0 {
		return os.RemoveAll(l.file)
	}
	text := fmt.Appendln(nil, mono.BootID())
	for _, p := range all {
		text = fmt.Appendln(text, p.pid, p.began)
	}
	if err := os.WriteFile(l.file+".new", text, 0o600); err != nil {
		return err
	}
	return os.Rename(l.file+".new", l.file)
}
