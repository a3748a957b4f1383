package story

import (
	"encoding/json"
	"strings"
)

// UnmarshalJSON reads a brief. For an older release, which sends no urgency, it takes that from the advice. The words
// here are those of the older releases, so they stay as they are when the advice is reworded.
func (b *Brief) UnmarshalJSON(text []byte) error {
	type fields Brief // without this method
	err := json.Unmarshal(text, (*fields)(b))
	switch {
	case b.Urgency != "" || b.Trouble:
	case b.Do == "Nothing.":
		b.Urgency = NoAction
	case strings.HasPrefix(b.Do, "Nothing urgent."):
		b.Urgency = NotUrgent
	}
	return err
}
