package dcs

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"

	"github.com/pgregent/regent/internal/base/pyjson"
)

// ofRaw parses raw. Invalid input becomes null, so that an encoder never produces bytes that readers cannot parse.
func ofRaw(raw []byte) pyjson.Value {
	v, err := pyjson.Parse(raw)
	if err != nil || !utf8.Valid(raw) {
		return pyjson.Value{}
	}
	return v
}

// isObject is ofRaw(raw).IsObject() without building the values. Each view of the store has the whole configuration.
func isObject(raw []byte) bool {
	return bytes.HasPrefix(bytes.TrimSpace(raw), []byte("{")) && json.Valid(raw) && utf8.Valid(raw) &&
		pyjson.Measure(raw).Depth <= pyjson.MaxDepth
}

// object begins a mapping that is written field by field, in the order of the calls.
func object() *pyjson.Value { return new(pyjson.Object()) }
