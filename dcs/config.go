package dcs

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/base/pyjson"
)

// CompactJSON rewrites a JSON value in the form that the store holds: compact, the
// keys in their order, ASCII only. Its error names what doesn't parse.
func CompactJSON(raw []byte) (json.RawMessage, error) {
	v, err := pyjson.Parse(raw)
	if err != nil {
		return nil, fmt.Errorf("json value: %w", err)
	}
	return v.Compact(), nil
}

// PatchConfig merges patch into config, both JSON mappings, as every interface of
// Patroni does: mappings merge recursively, null removes a key, anything else
// replaces. Values whose text is the same count as equal, so patching 100 over
// "100" changes nothing and keeps the old type. It reports whether anything changed.
func PatchConfig(config, patch []byte) (merged json.RawMessage, changed bool, err error) {
	base, err := pyjson.Parse(config)
	if err != nil || !base.IsObject() {
		return nil, false, fmt.Errorf("configuration is no JSON mapping: %w", cmp.Or(err, errOtherKind))
	}
	delta, err := pyjson.Parse(patch)
	if err != nil || !delta.IsObject() {
		return nil, false, fmt.Errorf("patch is no JSON mapping: %w", cmp.Or(err, errOtherKind))
	}
	changed = merge(&base, delta)
	return base.Compact(), changed, nil
}

var errOtherKind = errors.New("a value of another kind")

func merge(into *pyjson.Value, patch pyjson.Value) (changed bool) {
	for i, key := range patch.Keys() {
		item := patch.Items()[i]
		old := into.Get(key)
		switch {
		case item.IsNull():
			// Removing a key that holds null does not count as a change, but the key is removed.
			changed = changed || !old.IsNull()
			into.Remove(key)
		case !into.Has(key):
			into.Set(key, item)
			changed = true
		case item.IsObject() && old.IsObject():
			// Modifying the items is safe, because both values were parsed for this call.
			changed = merge(&old, item) || changed
			into.Set(key, old)
		case item.IsObject() || pythonText(old) != pythonText(item):
			into.Set(key, item)
			changed = true
		}
	}
	return changed
}

// pythonText is the text by which Patroni compares configuration values.
func pythonText(v pyjson.Value) string {
	return v.Python(pythonScalar)
}

func pythonScalar(v pyjson.Value) string {
	if !v.IsString() {
		return pythonNumber(v.Text())
	}
	if strings.Contains(v.Text(), "'") && !strings.Contains(v.Text(), `"`) {
		return `"` + v.Text() + `"`
	}
	return "'" + strings.ReplaceAll(strings.ReplaceAll(v.Text(), `\`, `\\`), "'", `\'`) + "'"
}

// pythonNumber spells floats one way, so that 1.50 and 1.5 compare equal.
func pythonNumber(s string) string {
	if !strings.ContainsAny(s, ".eE") {
		return s
	}
	f, err := strconv.ParseFloat(s, 64)
	if err != nil {
		return s
	}
	out := strconv.FormatFloat(f, 'g', -1, 64)
	if !strings.ContainsAny(out, ".eE") {
		out += ".0"
	}
	return out
}
