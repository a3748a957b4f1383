package chronicle

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
)

// No decision depends on whether a primary is read-only or out of space, or on how far its standbys have replayed, so the journal
// doesn't say when that changes. The book notes those blocks itself, in a file beside the journal's.
const (
	notedFile = "blocks.json"
	keptNoted = 100
)

// noted holds the blocks that the running agent has seen. Only the last of each list may be ongoing.
type noted struct {
	blocks, queues []Block
	// latest is the agent's last observation, which the journal lacks during a quiet stretch. Replay has stood since stood.
	latest, stood look
	refusal       BlockKind
}

// see takes an observation, and reports whether a block has begun or ended.
func (n *noted) see(l look, leads bool) (changed bool) {
	n.latest = l
	if !n.stood.unreplayed(l) {
		n.stood = l
	}
	var now Block
	switch {
	case leads && n.refusal != "":
		now = Block{From: l.at, Kind: n.refusal, AtLeast: true, Ongoing: true}
	case l.at.Sub(n.stood.at) >= replayReported:
		now = Block{From: n.stood.at, Kind: Unreplayed, AtLeast: l.seldom, Ongoing: true}
	}
	if i := len(n.blocks) - 1; i >= 0 && n.blocks[i].Ongoing {
		n.blocks[i].To = l.at
		if n.blocks[i].Kind == now.Kind {
			return false
		}
		n.blocks[i].Ongoing, changed = false, true
	}
	now.To = l.at
	if now.Kind != "" {
		n.blocks, changed = append(last(n.blocks, keptNoted-1), now), true
	}
	return changed
}

// SetRefusal says why a primary would refuse writes: ReadOnly, NoSpace, or "". It counts from the next observation on.
func (b *Book) SetRefusal(kind BlockKind) {
	b.sampling.Lock()
	defer b.sampling.Unlock()
	b.noted.refusal = kind
}

// note takes the observation of a state, unless it has it already. The caller holds sampling.
func (b *Book) note(s *fsm.State) {
	if s.Postgres.At == b.looked {
		return
	}
	b.looked = s.Postgres.At
	at := time.Unix(0, s.Wall).Add(-s.Now.Sub(s.Postgres.At)).UTC()
	if b.noted.see(lookAt(at, s.Phase, s.Postgres.State), s.Phase == fsm.Leading) {
		routines.Notify(b.unsaved)
	}
}

// Keep saves the noted blocks whenever one begins or ends, until ctx ends. It leaves a save behind then, because the disk may hang.
func (b *Book) Keep(ctx context.Context, log *slog.Logger) {
	go b.keep(ctx, log)
	<-ctx.Done()
}

func (b *Book) keep(ctx context.Context, log *slog.Logger) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-b.unsaved:
		}
		if err := b.save(); err != nil {
			log.Warn("a time without writes could not be saved; reports will lack it after a restart of the agent", "err", err)
		}
	}
}

func (b *Book) save() error {
	path := filepath.Join(b.dir, notedFile)
	blocks, queues := splitQueues(b.notedBlocks(time.Time{}))
	text, err := json.Marshal(append(last(blocks, keptNoted), last(queues, keptNoted)...))
	if err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", text, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// notedBlocks returns those of earlier runs of the agent and those of this one. If now is set, the last may go on until then.
func (b *Book) notedBlocks(now time.Time) (all []Block) {
	text, _ := os.ReadFile(filepath.Join(b.dir, notedFile)) // most members have none
	if json.Unmarshal(text, &all) != nil {
		all = nil
	}
	b.sampling.Lock()
	defer b.sampling.Unlock()
	own := slices.Concat(b.noted.blocks, b.noted.queues)
	all = append(slices.DeleteFunc(all, func(saved Block) bool {
		return slices.ContainsFunc(own, func(x Block) bool { return x.Kind == saved.Kind && x.From.Equal(saved.From) })
	}), own...)
	for i := range all {
		if x := &all[i]; x.Ongoing && !now.IsZero() {
			x.To = now
		} else if x.Ongoing {
			x.Ongoing, x.Open = false, true
		}
	}
	return all
}
