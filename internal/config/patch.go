package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// ErrNotMapping is returned when a dynamic configuration is something else.
var ErrNotMapping = errors.New("a configuration must be a JSON mapping")

func parseMapping(text []byte) (*yamltree.Node, error) {
	t, err := yamltree.ParseJSON(text)
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return nil, fmt.Errorf("the JSON ends too early: %w", err)
	case err != nil:
		return nil, fmt.Errorf("no JSON: %w", err)
	case !t.IsMap():
		return nil, ErrNotMapping
	}
	return t, nil
}

// patchTree merges over into base, in place, the way all of Patroni's sources are
// merged: mappings merge, null deletes a key, lists and scalars replace. Two values are
// the same when they print the same, and then the old one stays. Keys keep their order,
// new ones come last. (What goes into the store is merged by dcs.PatchConfig, by the
// same rules.)
func patchTree(base, over *yamltree.Node) (changed bool) {
	for _, e := range over.Keys {
		old := base.Get(e.Key)
		switch {
		case e.Value.IsNull():
			changed = base.Remove(e.Key) || changed
		case old == nil:
			base.Set(e.Key, e.Pos, e.Value.Clone())
			changed = true
		case e.Value.IsMap() && old.IsMap():
			changed = patchTree(old, e.Value) || changed
		case e.Value.IsMap(), old.PyString() != e.Value.PyString():
			base.Set(e.Key, e.Pos, e.Value.Clone())
			changed = true
		}
	}
	return changed
}

// ToJSON converts a YAML document to the compact JSON of /config, with the keys in order. `edit-config` uses it for the
// operator's input.
func ToJSON(source string, yaml []byte) (json.RawMessage, error) {
	t, problems := parseYAML(source, yaml)
	if t == nil {
		return nil, Problems(problems)
	}
	if !t.IsMap() {
		return nil, fmt.Errorf("read %s: %w", source, ErrNotMapping)
	}
	return t.JSON(), nil
}
