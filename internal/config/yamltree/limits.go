package yamltree

import (
	"fmt"

	"github.com/pgregent/regent/internal/base/pyjson"
)

// The limits of a YAML text.
const (
	// MaxBytes bounds the parser's time and memory: it takes about 400 bytes for a value, and two bytes of text can be one.
	MaxBytes = 1 << 20
	// maxValues counts after aliases are expanded, so that a file of nested aliases can't eat the host's memory.
	maxValues = 200_000
	// maxExpanded bounds the bytes of all keys and values after aliases are expanded.
	maxExpanded = 16 << 20
	// maxDigits is the length from which a word is text: converting a number takes quadratic time. Python has the same limit.
	maxDigits = 4300
)

// ErrTooLarge is the error for a text of more than MaxBytes.
var ErrTooLarge = fmt.Errorf("it is larger than %d MB, which no configuration is", MaxBytes>>20)

// The limits of JSON that is written to the store, or sent to an agent. What is in the store already is read whatever
// its size: an earlier release or Patroni may have written it, and a cluster runs with it.
const (
	maxNewBytes = 2 << 20
	maxNewDepth = 200
	// MaxNewKeys is for one mapping.
	MaxNewKeys = 1_000
)

// CheckSize says which limit a new JSON text exceeds, or returns nil. stored is the text that it replaces or changes,
// if any. A limit that stored exceeds already does not keep it from being changed, or from growing by a few settings.
func CheckSize(text, stored []byte) error {
	now, was := pyjson.Measure(text), pyjson.Measure(stored)
	exceeds := func(now, was, limit, growth int) bool { return now > limit && (was <= limit || now > was+growth) }
	switch {
	case exceeds(now.Depth, was.Depth, maxNewDepth, 0):
		return fmt.Errorf("more than %d levels of nesting", maxNewDepth)
	case exceeds(now.Keys, was.Keys, MaxNewKeys, 100):
		return fmt.Errorf("a mapping has more than %d keys", MaxNewKeys)
	case exceeds(now.Bytes, was.Bytes, maxNewBytes, 64<<10):
		return fmt.Errorf("more than %d MB", maxNewBytes>>20)
	}
	return nil
}
