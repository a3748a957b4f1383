package yamltree

import "fmt"

// The limits of a configuration, a file's or the dynamic one.
const (
	MaxBytes = 2 << 20
	// maxValues counts after aliases are expanded, so that a file of nested aliases can't eat the host's memory.
	maxValues = 50_000
	// MaxKeys is for one mapping, in which a key is found by a linear search.
	MaxKeys = 1_000
	// maxJSONDepth bounds nesting.
	maxJSONDepth = 200
	// maxExpanded bounds the bytes of all keys and values after aliases are expanded.
	maxExpanded = 2 * MaxBytes
	// maxDigits is the length from which a word is text: converting a number takes quadratic time. Python has the same limit.
	maxDigits = 4300
	// maxDiagnosed is the size up to which a broken file is parsed repeatedly, to give a better message.
	maxDiagnosed = 64 << 10
)

var (
	// ErrTooLarge is the error for a text of more than MaxBytes.
	ErrTooLarge = fmt.Errorf("it is larger than %d MB, which no configuration is", MaxBytes>>20)
	errManyKeys = fmt.Errorf("a mapping has more than %d keys", MaxKeys)
)
