package yamltree

// Problem is something wrong with a text as YAML, whatever its keys mean.
type Problem struct {
	Kind ProblemKind
	Pos  Pos
	// Key is set for a duplicate key only.
	Key string
	// Word is set for an odd word only. It may be a secret.
	Word string
	// Message is what is wrong, Hint what to do about it.
	Message, Hint string
}

// ProblemKind says how much of the text is affected.
type ProblemKind uint8

// The kinds of problems.
const (
	// Unreadable means that the text can't be parsed.
	Unreadable ProblemKind = iota
	// OddWord means that an unquoted word has characters that its author probably did not intend.
	OddWord
	// DuplicateKey means that a mapping has a key twice. The last value counts.
	DuplicateKey
)

func unreadableAt(at Pos, message, hint string) Problem {
	return Problem{Kind: Unreadable, Pos: at, Message: message, Hint: hint}
}
