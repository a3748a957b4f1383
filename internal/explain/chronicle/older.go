package chronicle

import (
	"encoding/json"
	"strings"

	"github.com/pgregent/regent/fsm/cutover"
)

// UnmarshalJSON reads a replacement. For an older release, which sends no kind, it takes the fields from the cause. The
// words here are those of the older releases, so they stay as they are when the cause is reworded.
func (r *Replacement) UnmarshalJSON(text []byte) error {
	type fields Replacement // without this method
	if err := json.Unmarshal(text, (*fields)(r)); err != nil || r.Kind != "" {
		return err
	}
	r.Kind = cutover.Restore
	if strings.HasPrefix(r.Cause, "an operator ran regent pg-upgrade") {
		r.Kind = cutover.Upgrade
	}
	r.Back = strings.HasSuffix(r.Cause, "--revert") || strings.Contains(r.Cause, "failed and went back")
	r.RevertsHold = strings.HasSuffix(r.Cause, "--hold, and then --revert")
	return nil
}
