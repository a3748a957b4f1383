package pooler

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/proxy/link"
)

// The roster is the hub's memory of the sidecars and routers that have ever connected, so that a missing one is noticed.
// Each member keeps its own in a file. Nothing waits for a pooler because it is on the roster.

// maxRoster limits the roster. Beyond it the oldest entries go, first those of retired poolers, then those of routers.
const maxRoster = 2 * maxSidecars

// entry is one pooler on the roster.
type entry struct {
	// At is when the sidecar last connected, or when it was retired.
	At      time.Time `json:"at"`
	Retired bool      `json:"retired,omitempty"`
	// since is when it last disconnected, or got into trouble.
	since time.Time
}

// Remember loads the roster from a file, and keeps it there from now on. Call it before any sidecar is served.
func (h *Hub) Remember(path string) {
	h.path = path
	var stored map[string]entry
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		h.log.Warn("the list of poolers can't be read; only the other members can report one that is missing", "err", err)
	}
	maps.Copy(h.roster, stored)
}

// save writes the roster without holding the hub's lock, so that a slow disk delays no hold.
func (h *Hub) save() error {
	if h.path == "" {
		return nil
	}
	h.saving.Lock()
	defer h.saving.Unlock()
	h.mu.Lock()
	text, err := json.Marshal(h.roster)
	h.mu.Unlock()
	if err == nil {
		err = atomicfile.Write(h.path, text, 0o600)
	}
	if err != nil {
		h.log.Warn("the list of poolers can't be saved", "err", err)
	}
	return err
}

// enroll notes a sidecar's new report, and returns whether the roster has to be saved. The caller holds the lock.
func (h *Hub) enroll(last, next link.Report) bool {
	e, known := h.roster[next.Name]
	if last.Trouble == "" {
		e.since = time.Now()
	}
	retired := next.Ephemeral || h.connected(next.Name) == nil // its successor may have connected already
	// A sidecar whose connections keep breaking must not cause a write each time.
	changed := !known || e.Retired != retired || last.Name == "" && time.Since(e.At) > time.Minute
	if changed {
		e.At, e.Retired = time.Now(), retired
	}
	h.roster[next.Name] = e
	if len(h.roster) > maxRoster {
		delete(h.roster, slices.MinFunc(slices.Collect(maps.Keys(h.roster)), func(x, y string) int {
			return cmp.Or(h.worth(x)-h.worth(y), h.roster[x].At.Compare(h.roster[y].At))
		}))
	}
	return changed
}

// worth orders the entries of a full roster.
func (h *Hub) worth(name string) int {
	switch {
	case h.roster[name].Retired:
		return 0
	case health.IsRouter(name):
		return 1
	}
	return 2
}

// connected returns the report of a sidecar that is connected and stays, or nil. The caller holds the lock.
func (h *Hub) connected(name string) *link.Report {
	for r := range h.sidecars {
		if r.Name == name && !r.Retires {
			return r
		}
	}
	return nil
}

// Known returns the roster, with the present state of each pooler.
func (h *Hub) Known() health.Poolers {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := health.Poolers{Listening: time.Since(h.began), Full: len(h.sidecars) >= maxRouters}
	for name, e := range h.roster {
		p := health.Pooler{Name: name, Retired: e.Retired, At: e.At, For: min(time.Since(e.since), all.Listening)}
		if r := h.connected(name); r != nil {
			p.Connected, p.Retired, p.Trouble = true, false, r.Trouble
			if r.Trouble == "" {
				p.For = 0
			}
		}
		all.Known = append(all.Known, p)
	}
	slices.SortFunc(all.Known, func(a, b health.Pooler) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// These are the refusals of Retire.
var (
	ErrUnknown   = errors.New("no pooler of that name is known")
	ErrConnected = errors.New("its sidecar is connected, or the router of that name: stop that first")
)

// Retire stops expecting a pooler, until its sidecar connects again.
func (h *Hub) Retire(name string) (err error) {
	h.change(func() {
		switch _, known := h.roster[name]; {
		case name == health.GoneRouters:
			for name, e := range h.roster {
				if health.IsRouter(name) && !e.Retired && h.connected(name) == nil {
					h.roster[name] = entry{At: time.Now(), Retired: true}
				}
			}
		case !known:
			err = ErrUnknown
		case h.connected(name) != nil:
			err = ErrConnected
		default:
			h.roster[name] = entry{At: time.Now(), Retired: true}
		}
	})
	if err != nil {
		return err
	}
	return h.save()
}
