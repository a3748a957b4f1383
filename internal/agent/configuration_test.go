package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// Each configuration has a ttl of its own, which shows where the settings have come from. bootstrap.dcs has 31.
func TestWhichConfigurationCounts(t *testing.T) {
	const good, strict, bad, rubbish = `{"ttl":40}`, `{"ttl":41,"synchronous_mode":true,"synchronous_mode_strict":true}`, `{"ttl":50,"postgresql":7}`, "?"
	raw := func(text string) json.RawMessage { return append(json.RawMessage(nil), text...) }
	for name, c := range map[string]struct {
		// stored are the values of the config key, one after the other. stale is set if the store has not been read yet.
		stored                          []string
		recalled, journal, usable, file string
		stale, syncKey                  bool
		want                            string
	}{
		"no key":                           {stored: []string{""}, want: "31"},
		"a valid key":                      {stored: []string{good}, journal: strict, want: "40"},
		"the store has lost it":            {stored: []string{""}, recalled: strict, want: "41 sync strict"},
		"the store has an older one":       {stored: []string{good}, recalled: strict, want: "41 sync strict"},
		"a malformed value":                {stored: []string{strict, `{"ttl":42,"synchronous_mode":true,"synchronous_mode_strict":"ture"}`}, want: "42 sync strict"},
		"it becomes invalid":               {stored: []string{good, bad}, journal: strict, want: "40 unusable"},
		"it becomes invalid, and pauses":   {stored: []string{good, `{"pause":true,"postgresql":7}`}, want: "40 pause unusable"},
		"it is repaired":                   {stored: []string{good, bad, strict}, want: "41 sync strict"},
		"it becomes unreadable":            {stored: []string{good, rubbish, rubbish}, want: "40"},
		"it is invalid, then unreadable":   {stored: []string{good, bad, rubbish}, want: "40 unusable"},
		"a stale copy had a readable one":  {stored: []string{good, rubbish}, stale: true, journal: strict, want: "41 sync strict unusable"},
		"a stale copy had a valid one":     {stored: []string{good, bad}, stale: true, want: "50 unusable"},
		"at a start, it has changed":       {stored: []string{bad}, journal: good, file: strict, want: "40 unusable"},
		"at a start, it was seen before":   {stored: []string{bad}, journal: bad, usable: good, file: strict, want: "40 unusable"},
		"at a start, the journal is lost":  {stored: []string{bad}, file: good, want: "40 unusable"},
		"at a start, none is remembered":   {stored: []string{bad}, journal: bad, want: "50 unusable"},
		"the file is older than sync mode": {stored: []string{bad}, file: good, syncKey: true, want: "50 sync unusable"},
		"at a start, it is unreadable":     {stored: []string{rubbish}, want: "31 unusable"},
		"the same with a sync key":         {stored: []string{rubbish}, syncKey: true, want: "31 sync unusable"},
	} {
		a, _ := restarted(t, fsm.Memory{})
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		m := &a.state.Memory
		m.Config, m.Usable, m.Cache.Config, a.config.recalled = raw(c.journal), raw(c.usable), raw(c.file), raw(c.recalled)
		if !c.stale {
			a.state.Store.Read = 1
		}
		for i, stored := range c.stored {
			var v events.ClusterView
			version := events.Revision(i + 1)
			switch stored {
			case "":
			case rubbish:
				v.Config.Broken = version
			default:
				v.Config = events.DynamicConfig{Version: version, Raw: raw(stored)}
			}
			if c.syncKey {
				v.Sync.Leader = "db1"
			}
			a.applyConfig(ctx, v)
		}
		set := a.state.Settings
		got := []string{fmt.Sprint(set.TTL.Seconds())}
		for i, on := range []bool{set.Sync, set.SyncStrict, set.Pause, a.state.Configuration.Unusable != ""} {
			if on {
				got = append(got, []string{"sync", "strict", "pause", "unusable"}[i])
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
