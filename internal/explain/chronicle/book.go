package chronicle

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/pgmgr"
)

const (
	// maxEntries keeps an account within a megabyte.
	maxEntries = 800
	// keptSamples is how many samples are kept, at least a second apart. An account condenses them to plotSamples.
	keptSamples, plotSamples = 900, 150
	allSegments              = 1 << 20
)

// Book builds accounts from one journal. It is safe for concurrent use.
type Book struct {
	dir     string
	secrets *scrub.Scrubber

	reading sync.Mutex
	// closed caches the digests of complete segments, so that each is read only once.
	closed map[uint64]*digest

	sampling sync.Mutex // never held during disk reads, because the agent's loop takes it
	samples  []Sample
	sampled  events.Instant
	noted    noted
	looked   events.Instant
	unsaved  chan struct{}
}

// Open returns the book of the journal in a directory. Nothing is read yet.
func Open(dir string) *Book { return &Book{dir: dir, unsaved: make(chan struct{}, 1)} }

// Hide sets secrets to remove, in addition to those found in the journal itself. Call it before the first Account.
func (b *Book) Hide(secrets *scrub.Scrubber) { b.secrets = secrets }

// Stepped takes a sample from the state of the agent that writes the journal.
func (b *Book) Stepped(s *fsm.State) {
	b.sampling.Lock()
	defer b.sampling.Unlock()
	pg := &s.Postgres.State
	b.note(s)
	if s.Phase != fsm.Leading && s.Phase != fsm.Relaying || !pg.Ready || s.Postgres.At.Sub(b.sampled) < time.Second {
		return
	}
	sample := Sample{Time: time.Unix(0, s.Wall).UTC(), Position: pgmgr.FlushedLSN(*pg), Lag: map[events.NodeName]int64{}}
	for _, standby := range pg.Standbys {
		if _, member := s.Store.View.Member(standby.Name); member && standby.Replayed != 0 {
			sample.Lag[standby.Name] = max(int64(sample.Position)-int64(standby.Replayed), 0)
		}
	}
	b.sampled, b.samples = s.Postgres.At, append(last(b.samples, keptSamples-1), sample)
}

// Account returns the account of a period. If now is set, the last phase is extended until now.Time.
func (b *Book) Account(since, until time.Time, now *Present) (Account, error) {
	all, err := b.read(since, until)
	if err != nil {
		return Account{}, fmt.Errorf("read journal %s: %w", b.dir, err)
	}
	steps, err := stepEntries(b.dir)
	if err != nil {
		return Account{}, err
	}
	if len(steps) > 0 {
		all.entries = append(all.entries, steps...)
		slices.SortStableFunc(all.entries, func(a, b Entry) int { return a.Time.Compare(b.Time) })
	}
	if now != nil && all.ends {
		all.spend(now.Time, now.Phase)
	}
	a := Account{Member: all.member, Present: now, Samples: b.samplesOf(since, until)}
	a.Blocks, a.Misses = b.blocks(&all, since, until, now)
	a.Blocks, a.Queues = splitQueues(a.Blocks)
	hung := hangAt(all.entries, since)
	a.Entries = slices.DeleteFunc(all.entries, func(e Entry) bool { return e.Time.Before(since) || e.Time.After(until) })
	a.Entries = slices.Insert(a.Entries, 0, hung...)
	if a.Cut = len(a.Entries) > maxEntries; a.Cut {
		a.Entries = last(a.Entries, maxEntries)
		since = a.Entries[0].Time
	}
	for i, s := range all.spans {
		// If a primary's agent dies, its journal lacks the last quiet minutes, which may reach into the period.
		mayLast := s.Phase == fsm.Leading && i+1 < len(all.spans) && all.spans[i+1].From.After(since)
		if (mayLast || !s.To.Before(since)) && !s.From.After(until) {
			a.Spans = append(a.Spans, s)
		}
	}
	for _, e := range slices.Backward(steps) { // a hold that began earlier may last into the period
		if e.ends() && e.Time.Before(since) {
			a.Entries = slices.Insert(a.Entries, 0, e)
			break
		}
	}
	for _, s := range all.sightings {
		if s.Time.Before(since) {
			a.Sightings = a.Sightings[:0]
		}
		if !s.Time.After(until) {
			a.Sightings = append(a.Sightings, s)
		}
	}
	return scrub.Messages(b.secrets, a), nil
}

// blocks returns the times of a period in which this member saw that no commit could succeed.
func (b *Book) blocks(all *digest, since, until time.Time, now *Present) ([]Block, []Miss) {
	var end time.Time
	if now == nil || !all.ends {
		all.interrupt()
	} else {
		end = now.Time
		b.sampling.Lock()
		const repeat = 100 * time.Millisecond // within that, it is the journal's last observation
		if n := len(all.looks); n > 0 && b.noted.latest.at.Sub(all.looks[n-1].at) > repeat {
			all.looks = append(all.looks, b.noted.latest)
		}
		b.sampling.Unlock()
	}
	blocks := append(blocksOf(all.looks, end), b.notedBlocks(end)...)
	slices.SortStableFunc(blocks, func(a, b Block) int { return a.From.Compare(b.From) })
	return within(blocks, since, until), missesOf(all.marks, since, until, end)
}

// hangAt returns the entry since which the member's health checks have failed at that time, if they do.
func hangAt(entries []Entry, at time.Time) (hung []Entry) {
	for _, e := range entries {
		switch {
		case !e.Time.Before(at):
		case e.Answers || e.Phase != "":
			hung = nil
		case e.Hangs && hung == nil:
			hung = []Entry{e}
		}
	}
	return hung
}

// read joins the digests of the segments that may overlap the period.
func (b *Book) read(since, until time.Time) (all digest, err error) {
	b.reading.Lock()
	defer b.reading.Unlock()
	places, err := journal.Newest(b.dir, allSegments)
	if err != nil {
		return all, err
	}
	closed := map[uint64]*digest{} // drops the segments that the journal has deleted
	for i, p := range slices.Backward(places) {
		d := b.closed[p.Segment]
		if wanted := p.Wall <= until.UnixNano() && (i == 0 || places[i-1].Wall >= since.UnixNano()); wanted {
			if d == nil {
				if d, err = digestOf(p); err != nil {
					return all, err
				}
			}
			all.join(d)
			all.ends = i == 0
		}
		if d != nil && i > 0 {
			closed[p.Segment] = d
		}
	}
	b.closed = closed
	return all, nil
}

func (b *Book) samplesOf(since, until time.Time) (out []Sample) {
	b.sampling.Lock()
	defer b.sampling.Unlock()
	within := slices.DeleteFunc(slices.Clone(b.samples), func(s Sample) bool { return s.Time.Before(since) || s.Time.After(until) })
	for group := range slices.Chunk(within, len(within)/plotSamples+1) {
		one := group[len(group)-1]
		one.Lag = map[events.NodeName]int64{}
		for _, s := range group {
			for name, lag := range s.Lag {
				one.Lag[name] = max(one.Lag[name], lag) // keep the peaks
			}
		}
		out = append(out, one)
	}
	return out
}

func last[T any](list []T, n int) []T { return list[max(len(list)-n, 0):] }
