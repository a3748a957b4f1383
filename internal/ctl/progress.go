package ctl

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
)

// progressEvery is how often a command that waits says how far a member is.
const progressEvery = 5 * time.Second

// showProgress tells what a member's document says of it, on stderr: scripts read stdout. told is when that was last done.
func (a *App) showProgress(name events.NodeName, document string, told map[events.NodeName]time.Time) {
	var doc struct {
		Regent struct{ Progress pgmgr.Progress }
	}
	if json.Unmarshal([]byte(document), &doc) != nil || doc.Regent.Progress.Done == 0 || a.env.Now().Sub(told[name]) < progressEvery {
		return
	}
	told[name] = a.env.Now()
	_, _ = fmt.Fprintf(a.env.Err, "%s: %s\n", name, doc.Regent.Progress) // there is nowhere else to say it
}
