package production

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Sizes say how large, busy and slow the database is.
type Sizes struct {
	// Scale and FillFactor are pgbench's. A low fill factor gives the pages of a larger scale, and
	// with them its checkpoints, for a fraction of the WAL and processor time.
	Scale, FillFactor int
	// Clients of pgbench together send Rate transactions a second.
	Clients, Rate int
	// Disk is the same for all members.
	Disk Delays
	// Backlog is how many segments wait for the archiver when a row begins. Up to that backlog each
	// file takes ArchiveDelay; beyond it the archiver works at full speed.
	Backlog      int
	ArchiveDelay time.Duration
	// Query is how long each query on a standby runs.
	Query time.Duration
}

// Full is the form in which a checkpoint takes about 35 s and crash recovery replays for about 20 s.
func Full() Sizes {
	return Sizes{
		Scale: 4, FillFactor: 20, Clients: 4, Rate: 200, Backlog: 12, ArchiveDelay: 2 * time.Second, Query: time.Minute,
		Disk: Delays{Write: 1050 * time.Microsecond, Replay: 2500 * time.Microsecond},
	}
}

// Short is the form for tests: a checkpoint takes about 6 s, which is longer than the shortest ttl on the profile.
func Short() Sizes {
	return Sizes{
		Scale: 1, FillFactor: 50, Clients: 2, Rate: 30, Backlog: 6, ArchiveDelay: time.Second, Query: 20 * time.Second,
		Disk: Delays{Write: 1800 * time.Microsecond, Replay: time.Millisecond},
	}
}

// Usage describes what Parse reads.
const Usage = "production or production-short, optionally followed by sizes: " +
	"production,scale=20,fillfactor=100 (see docs/dev/production-profile.md)"

// Parse reads the value of --profile. It returns nil for the empty one.
func Parse(text string) (*Sizes, error) {
	if text == "" {
		return nil, nil
	}
	words := strings.Split(text, ",")
	s, known := map[string]Sizes{"production": Full(), "production-short": Short()}[words[0]]
	if !known {
		return nil, fmt.Errorf("there is no profile %q: use production or production-short", words[0])
	}
	counts := map[string]*int{"scale": &s.Scale, "fillfactor": &s.FillFactor, "clients": &s.Clients, "rate": &s.Rate, "backlog": &s.Backlog}
	times := map[string]*time.Duration{"write": &s.Disk.Write, "replay": &s.Disk.Replay, "archive": &s.ArchiveDelay, "query": &s.Query}
	for _, word := range words[1:] {
		var err error
		switch name, value, _ := strings.Cut(word, "="); {
		case counts[name] != nil:
			if *counts[name], err = strconv.Atoi(value); err != nil || *counts[name] < 1 {
				return nil, fmt.Errorf("the profile's %s is %q: it takes a whole number above 0", name, value)
			}
		case times[name] != nil:
			if *times[name], err = time.ParseDuration(value); err != nil || *times[name] < 0 {
				return nil, fmt.Errorf("the profile's %s is %q: it takes a duration, such as 2ms", name, value)
			}
		default:
			return nil, fmt.Errorf(
				"the profile has no size %q: it has scale, fillfactor, clients, rate, backlog, write, replay, archive and query", name)
		}
	}
	if s.FillFactor < 10 || s.FillFactor > 100 {
		return nil, fmt.Errorf("the profile's fillfactor is %d: it takes 10 to 100", s.FillFactor)
	}
	return &s, nil
}

const (
	pageBytes        = 8192
	accountsPerScale = 100_000
	// accountBytes is the space that a row of pgbench_accounts takes in a page.
	accountBytes = 132
)

func (s Sizes) accountsPerPage() int { return (pageBytes - 24) * s.FillFactor / 100 / accountBytes }

func (s Sizes) pages() int { return s.Scale * accountsPerScale / s.accountsPerPage() }

// Bytes is about the size of the database.
func (s Sizes) Bytes() int64 { return int64(s.pages())*pageBytes + int64(s.Scale)*3<<20 }

// Checkpoint is how long it takes to write all pages of the accounts.
func (s Sizes) Checkpoint() time.Duration { return time.Duration(s.pages()) * s.Disk.Write }

// Recovery is how long crash recovery takes when all these pages are dirty: the replay of an image
// of each, and the checkpoint at its end.
func (s Sizes) Recovery() time.Duration {
	walPages := s.pages() * (s.FillFactor + 5) / 100
	return time.Duration(walPages)*s.Disk.Replay + s.Checkpoint()
}

// Slack is how much longer than on an empty database a step may take: a recovery, a checkpoint on
// each of two members, the archive's backlog, and a query that holds up replay.
func (s Sizes) Slack() time.Duration {
	const maxStandbyDelay = 30 * time.Second // PostgreSQL's default
	return (s.Recovery() + 2*s.Checkpoint() + time.Duration(s.Backlog)*s.ArchiveDelay + min(s.Query, maxStandbyDelay)).Round(time.Second)
}
