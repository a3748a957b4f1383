package live

import (
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

// takeovers returns the early takeovers that a decision starts.
func (l *lab) takeovers(after fsm.State, d fsm.Decision) (out []judge.Takeover) {
	for _, o := range d.Actions {
		if seize, ok := o.Action.(fsm.SeizeLeader); ok {
			at := time.Unix(0, after.Wall).Sub(l.load.Origin)
			out = append(out, judge.Takeover{From: string(seize.From.Name), At: at, Until: at + after.Settings.TTL})
		}
	}
	return out
}

var loggedTakeover = regexp.MustCompile(`(?m)^(\S+ \S+) .* trigger=leader_dead reason="(?:no member has heard of )?(\w+)`)

// loggedTakeovers reads from a member's log the takeovers that it began after since. It does so only if the journal has
// lost records, as on a full disk.
func (l *lab) loggedTakeovers(n *sandbox.Node, since time.Time) (out []judge.Takeover) {
	log, err := os.ReadFile(n.LogFile())
	if err != nil || !strings.Contains(string(log), "journal degraded") {
		return nil
	}
	for _, line := range loggedTakeover.FindAllStringSubmatch(string(log), -1) {
		if at, err := time.ParseInLocation("2006-01-02 15:04:05,000", line[1], time.Local); err == nil && at.After(since) {
			out = append(out, judge.Takeover{From: line[2], At: at.Sub(l.load.Origin), Until: at.Sub(l.load.Origin) + l.Cluster.TTL()})
		}
	}
	return out
}
