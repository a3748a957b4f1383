package guard

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/pgregent/regent/cmd/regent-keeper/internal/proc"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// clients is the result of a scan for client backends.
type clients struct {
	seen    map[int]events.Instant // start time by pid
	unknown string                 // why the scan failed; a failed scan counts as "some remain"
}

func (c clients) any() bool { return len(c.seen) > 0 || c.unknown != "" }

// stillAlive returns the backends that are known to be still alive. It reads one line per process and no title, so it is fast
// even on an overloaded host. Only a full scan can show that none is left.
func (c clients) stillAlive() clients {
	left := clients{seen: map[int]events.Instant{}}
	for pid, started := range c.seen {
		if p, _ := proc.Read(pid); p.State != 'Z' && p.Started == started {
			left.seen[pid] = started
		}
	}
	return left
}

func (c clients) String() string {
	if c.unknown != "" {
		return c.unknown
	}
	return fmt.Sprintf("client backends remain: %v", slices.Sorted(maps.Keys(c.seen)))
}

// clientsRemain returns the client backends that exist now and still exist after the settling time. begun is when the
// fence asked the postmaster to stop.
//
// It always returns within limit. Reading a title can block forever if the process hangs with its memory locked. In
// that case the result is that clients remain.
func (g *guard) clientsRemain(begun events.Instant, settling, limit time.Duration) clients {
	answer := make(chan clients, 1)
	g.scans.Go(func() { answer <- g.settledClients(begun, settling) })
	late := time.NewTimer(limit)
	defer late.Stop()
	select {
	case c := <-answer:
		return c
	case <-late.C:
		return clients{unknown: "the process list could not be read in time"}
	}
}

// settledClients repeats the scan until the settling time has passed or no client backend is left.
func (g *guard) settledClients(begun events.Instant, settling time.Duration) clients {
	const again = 2 * time.Millisecond
	seen, err := g.clientBackends(begun)
	if err != nil {
		return clients{unknown: err.Error()}
	}
	tick := time.NewTicker(again)
	defer tick.Stop()
	for began := time.Now(); len(seen) > 0 && time.Since(began) < settling; {
		<-tick.C
		now, err := g.clientBackends(begun)
		if err != nil {
			return clients{unknown: err.Error()}
		}
		maps.DeleteFunc(seen, func(pid int, started events.Instant) bool { return now[pid] != started })
	}
	return clients{seen: seen}
}

// turnedAwayAfter is a delay after the postmaster was asked to stop. A process that is forked later than that can only
// be one that rejects a connection.
const turnedAwayAfter = 20 * time.Millisecond

// clientBackends lists the processes that may acknowledge a client's commit, with
// their start times.
func (g *guard) clientBackends(begun events.Instant) (map[int]events.Instant, error) {
	members, err := g.members()
	if err != nil {
		return nil, err
	}
	found := map[int]events.Instant{}
	for _, p := range members {
		if isOtherProgram(proc.Exe(p.PID)) {
			continue
		}
		name := proc.Title(p.PID)
		// During shutdown the postmaster forks one process per connection attempt, only to reject it. Such a process never
		// gets a title, whereas a session gets one before authentication. Clients that keep reconnecting must not turn every
		// shutdown checkpoint into a crash.
		if !hasTitle(name) && !p.Started.Before(begun.Add(turnedAwayAfter)) {
			continue
		}
		if !servesNoClient(name) {
			found[p.PID] = p.Started
		}
	}
	return found, nil
}

// isOtherProgram reports whether a process with that exe link cannot commit, like an archive command or COPY TO PROGRAM. A process
// without the link is either exiting or hidden from the keeper. Only an exiting one disappears during the settling time.
func isOtherProgram(exe string) bool { return exe != "" && !keeper.IsServer(exe) }

// members lists the server's live processes, except the postmaster (S1):
//
//   - the postmaster's descendants;
//   - the keeper's descendants, because as a subreaper it inherits the orphans of a postmaster that it started;
//   - any PostgreSQL process whose working directory is the data directory.
//
// It leaves out the stop callback with its jobs, abandoned programs, and processes of other users, such as a command that the server
// ran through sudo. Those cannot commit, and the keeper cannot end them. After an error there may be more than it returns.
func (g *guard) members() ([]proc.Process, error) {
	procs, err := proc.List()
	g.mu.Lock()
	postmaster, script := g.pid, g.stopCallback.pid
	g.mu.Unlock()
	roots := []int{os.Getpid()}
	if postmaster != 0 {
		roots = append(roots, postmaster)
	}
	picked, isJob := map[int]bool{}, g.callbackJobs()
	var members []proc.Process
	pick := func(p proc.Process) {
		own := script != 0 && p.Session == script || isJob(p)
		if p.State != 'Z' && p.PID != postmaster && !own && !picked[p.PID] && !p.Abandoned() && !proc.OwnedByOtherUser(p.PID) {
			picked[p.PID] = true
			members = append(members, p)
		}
	}
	for _, p := range proc.Descendants(procs, roots...) {
		pick(p)
	}
	for _, p := range procs {
		if p.RunsIn(g.dataDir) {
			pick(p)
		}
	}
	return members, err
}
