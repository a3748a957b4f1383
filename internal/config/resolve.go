package config

import (
	"encoding/json"
	"errors"

	"github.com/pgregent/regent/events"
)

// Source says where the dynamic configuration in effect has come from. It is journaled.
type Source string

// The sources. The first of these four that exists is the one that should count.
const (
	FromMemory   Source = "what this member remembers, because the store has lost the configuration"
	FromLastRead Source = "the config key's previous value, because the present one is unreadable"
	FromStore    Source = "the config key"
	FromFile     Source = "bootstrap.dcs"
)

// If that one is invalid, a member keeps its settings. One that has none yet takes the first of these that is valid.
const (
	FromJournal   Source = "the last configuration in the journal"
	FromLastValid Source = "the last valid configuration in the journal"
	FromCache     Source = "patroni.dynamic.json"
	FromSalvage   Source = "the valid part of the stored configuration, and what PostgreSQL runs with"
	FromBefore    Source = "the last valid configuration"
)

// ErrNoMapping is why an unreadable config key is invalid. It must not be treated like a missing one.
var ErrNoMapping = errors.New("the config key in the store is not a JSON mapping: replace it with `regent edit-config --replace FILE`")

// Known is all that a member knows of the dynamic configuration. Any part may be empty.
type Known struct {
	// Stored is the config key, and LastRead its last readable value in this run.
	Stored, LastRead events.DynamicConfig
	// Recalled is what counts instead while the store has lost the configuration (S29).
	Recalled json.RawMessage
	// InUse is the last configuration from which this run has made settings.
	InUse json.RawMessage
	// Starting is set while the member has no settings that are worth keeping.
	Starting bool
	// Journal, LastValid and Cache are what earlier runs have left, and Bootstrap is the file's bootstrap.dcs.
	Journal, LastValid, Cache, Bootstrap json.RawMessage
	// Conf is the postgresql.conf that this run found, and ConfDir its directory. Sync is the sync key.
	Conf, ConfDir string
	Sync          events.Sync
}

// Resolution is the dynamic configuration that a member goes by.
type Resolution struct {
	// Wanted is the configuration that should count, and Invalid why it can't.
	Wanted  events.DynamicConfig
	Invalid error
	// Source is where Settings have come from. With FromBefore there are none, and the present ones stay.
	Source   Source
	Settings events.Settings
	// Raw is what they were made from. Kept are the paths in it whose malformed values were replaced by the former ones.
	Raw  json.RawMessage
	Kept []string
}

// Resolve decides which dynamic configuration counts. It reads nothing but its arguments. translate makes settings of a
// configuration, or of bootstrap.dcs for nil. If there are new Settings, they are those of its last call.
func (p *Preread) Resolve(k Known, translate func(json.RawMessage) (events.Settings, error)) (r Resolution) {
	running := func() json.RawMessage { return runningWith(k.Conf, k.ConfDir, k.Sync) }
	former := running
	if k.InUse != nil {
		former = func() json.RawMessage { return k.InUse }
	}
	try := func(source Source, raw json.RawMessage) (err error) {
		r.Source, r.Raw, r.Kept = source, raw, nil
		if known := p.find(raw); known == nil || !known.sound {
			r.Raw, r.Kept = keepFormerValues(raw, former)
		}
		r.Settings, err = translate(r.Raw)
		return err
	}

	var source Source
	if r.Wanted, source = k.wanted(); r.Wanted.Broken != 0 && r.Wanted.Raw == nil {
		r.Invalid = ErrNoMapping
	} else if r.Invalid = try(source, r.Wanted.Raw); r.Invalid == nil {
		return r
	}
	if k.Starting {
		damaged := r.Wanted.Raw
		if damaged == nil {
			damaged = k.Bootstrap
		}
		for _, c := range []struct {
			source Source
			raw    json.RawMessage
		}{{FromJournal, k.Journal}, {FromLastValid, k.LastValid}, {FromCache, k.Cache}, {FromSalvage, salvage(damaged, running())}} {
			// One without synchronous mode is outdated if the sync key exists: it would make a leader turn that mode off.
			if c.raw != nil && try(c.source, c.raw) == nil && (r.Settings.Sync || k.Sync.Leader == "" || r.Settings.Standby != nil) {
				return r
			}
		}
	}
	return Resolution{Wanted: r.Wanted, Invalid: r.Invalid, Source: FromBefore}
}

func (k Known) wanted() (events.DynamicConfig, Source) {
	c, source := k.Stored, FromStore
	if c.Broken != 0 && k.LastRead.Version != 0 {
		c, source = k.LastRead, FromLastRead
	}
	switch {
	case k.Recalled != nil:
		c.Raw, source = k.Recalled, FromMemory
	case c.Stored() == 0:
		source = FromFile
	}
	return c, source
}

// Pauses reports whether the wanted configuration turns maintenance mode on, which an operator can request even if the rest is
// invalid. unread is set if not even that can be read.
func (r Resolution) Pauses() (on, unread bool) {
	var mapping map[string]json.RawMessage
	if json.Unmarshal(r.Wanted.Raw, &mapping) != nil {
		return false, true
	}
	d, _ := ParseDynamic(r.Wanted.Raw) // its problems are in Invalid
	return d.Pause, false
}
