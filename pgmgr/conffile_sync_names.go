package pgmgr

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// HeldNames is what synchronous mode puts into the configuration. If On is false, it puts nothing there, and the user's
// own setting applies.
type HeldNames struct {
	On   bool
	Text string
	// slots is true if the agent manages synchronized_standby_slots too.
	slots bool
}

// HeldFor returns the synchronous setting for a configuration of that role. A primary keeps the value that is in its
// file. Only SetSyncNames changes it, because a reload or restart must never make commits stop waiting for a standby.
// If the file is missing, commits block until the names are set again. An unreadable file is an error. A replica gets
// the value that must apply when it leaves recovery.
func (m *Manager) HeldFor(cfg Config, role Role) (HeldNames, error) {
	if role == RoleReplica {
		return HeldNames{On: cfg.Sync, Text: events.SyncNames{Hold: cfg.SyncStrict}.Text()}, nil
	}
	b, err := os.ReadFile(cfg.ConfFile())
	switch {
	case errors.Is(err, os.ErrNotExist):
		return HeldNames{On: cfg.Sync, Text: events.SyncNames{Hold: true}.Text()}, nil
	case err != nil:
		return HeldNames{}, Unavailable("read the current synchronous_standby_names", err)
	}
	held := HeldNames{On: cfg.Sync}
	if _, found := pgconf.LastSetting(string(b), gucSyncHeld); found {
		held.On = true
	}
	held.Text, _ = pgconf.LastSetting(string(b), GUCSyncNames)
	return held, nil
}

// heldWhileRunning is HeldFor for a server that runs. A standby without an upstream keeps the standbys that its file names. It may
// be leaving recovery, even for an earlier run of the agent, and the sync key relies on them (S72).
func (m *Manager) heldWhileRunning(cfg Config, role Role, detached bool) (HeldNames, error) {
	if role == RoleReplica && detached {
		if held, err := m.HeldFor(cfg, RolePrimary); err != nil || held.On && strings.HasPrefix(held.Text, "ANY ") {
			return held, err
		}
	}
	return m.HeldFor(cfg, role)
}

// lines returns the lines to append to the configuration file, where the last setting of a name wins.
func (h HeldNames) lines() string {
	if !h.On {
		return ""
	}
	out := fmt.Sprintf("\n# synchronous mode\n%s = 'on'\n%s = %s\n", gucSyncHeld, GUCSyncNames, pgconf.Quote(h.Text))
	if h.slots {
		out += fmt.Sprintf("%s = %s\n", gucSyncSlots, pgconf.Quote(h.standbySlots()))
	}
	return out
}

// standbySlots returns the slots of all standbys that commits may wait for. Logical decoding sends a change only after
// they all have it, which meets the condition for an acknowledged commit. So the order in which the names change
// protects consumers too (S30, S46).
func (h HeldNames) standbySlots() string {
	var slots []string
	for _, name := range events.ReadSyncNames(h.Text).Names {
		slots = append(slots, events.SlotName(name))
	}
	if len(slots) == 0 && h.Text != "" {
		return events.SyncHolder // no slot has that name
	}
	return strings.Join(slots, ",")
}
