package config

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestAResolutionNamesItsSource(t *testing.T) {
	good, bad := json.RawMessage(`{"synchronous_node_count":2}`), json.RawMessage(`{"postgresql":7}`)
	stored := func(raw json.RawMessage) events.DynamicConfig { return events.DynamicConfig{Version: 2, Raw: raw} }
	resolve := func(k Known) Resolution {
		return new(Preread).Resolve(k, func(raw json.RawMessage) (events.Settings, error) {
			if strings.Contains(string(raw), `"postgresql":7`) {
				return events.Settings{}, errors.New("invalid")
			}
			return events.Settings{}, nil
		})
	}
	for want, k := range map[Source]Known{
		FromMemory:    {Stored: stored(bad), Recalled: good},
		FromLastRead:  {Stored: events.DynamicConfig{Broken: 3}, LastRead: stored(good)},
		FromStore:     {Stored: stored(good), LastRead: stored(bad), Journal: good},
		FromFile:      {Journal: good},
		FromJournal:   {Starting: true, Stored: stored(bad), Journal: good, LastValid: good, Cache: good},
		FromLastValid: {Starting: true, Stored: stored(bad), Journal: bad, LastValid: good, Cache: good},
		FromCache:     {Starting: true, Stored: stored(bad), Cache: good},
		FromSalvage:   {Starting: true, Stored: stored(bad)},
		FromBefore:    {Stored: stored(bad), Journal: good},
	} {
		if got := resolve(k).Source; got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	r := resolve(Known{Stored: stored(json.RawMessage(`{"synchronous_node_count":"two"}`)), InUse: good})
	if !slices.Equal(r.Kept, []string{"synchronous_node_count"}) || !strings.Contains(string(r.Raw), "2") {
		t.Errorf("kept %q in %s", r.Kept, r.Raw)
	}
}
