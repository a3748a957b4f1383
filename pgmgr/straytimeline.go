package pgmgr

import (
	"context"
	"regexp"

	"github.com/pgregent/regent/events"
)

// A standby that somebody promotes by hand archives the history file of its timeline before it is fenced. Every standby
// with a restore_command then takes that timeline for the latest, and refuses to start. The archive can't be cleaned from
// here, so such a standby is pinned to the cluster's timeline. The next failover makes a higher one, and ends that.

var notAChild = regexp.MustCompile(`requested timeline (\d+) (is not a child of this server's history|does not contain minimum recovery point)`)

// pinnedSQL tells whether the running server was started so. It can follow no other timeline without a restart.
const pinnedSQL = `(SELECT source = 'command line' FROM pg_catalog.pg_settings WHERE name = 'recovery_target_timeline')`

// timelineToPin is the timeline to start on after a start that failed like this; 0: a pin doesn't help.
func (m *Manager) timelineToPin(ctx context.Context, o StartOptions, failure error) events.Timeline {
	found := notAChild.FindStringSubmatch(failure.Error())
	if found == nil || !o.Standby || !m.PollsSlowly() {
		return 0
	}
	stray, pin := events.Timeline(atoi(found[1])), m.knownControl().Timeline()
	if o.Upstream != nil {
		up, err := m.identifyUpstream(ctx, m.config(), *o.Upstream)
		if err != nil {
			return 0
		}
		pin = up.timeline
	}
	if pin >= stray {
		return 0 // it is the cluster's, and this member has diverged from it
	}
	m.log.Warn("the archive has a timeline that is not the cluster's, and a restore would follow it; move its files out of the archive",
		"file", historyFile(stray), "starting_on_timeline", uint32(pin))
	return pin
}
