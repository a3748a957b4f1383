package wire

import (
	"slices"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// History returns the transaction that brings the history key up to date. local is the timeline history of the member's
// own server.
func History(s *fsm.State, act fsm.WriteHistory, local []events.HistoryLine, now time.Time) dcs.Txn {
	lines := mergeHistory(s.Store.View.History.Lines, withoutGaps(local, act.Timeline), s.Self, now, s.Settings.MaxTimelinesHistory)
	return replace(dcs.KeyHistory, act.Version, dcs.EncodeHistory(lines))
}

// withoutGaps adds the timelines that a history skips because other members had already started them. Each is recorded
// as ending at the LSN where it began.
func withoutGaps(local []events.HistoryLine, own events.Timeline) []events.HistoryLine {
	var out []events.HistoryLine
	for _, l := range append(slices.Clone(local), events.HistoryLine{Timeline: own}) {
		for n := len(out); n > 0 && out[n-1].Timeline+1 < l.Timeline; n = len(out) {
			before := out[n-1]
			out = append(out, events.HistoryLine{Timeline: before.Timeline + 1, LSN: before.LSN, Reason: "begun by another member, and given up",
				Timestamp: before.Timestamp})
		}
		out = append(out, l)
	}
	return out[:len(out)-1]
}

// mergeHistory keeps the time and leader that the store already has for each timeline switch, and adds the missing
// switches. The last switch is this member's promotion.
func mergeHistory(known, local []events.HistoryLine, self events.NodeName, now time.Time, keep int) []events.HistoryLine {
	out := make([]events.HistoryLine, 0, len(local))
	for i, l := range local {
		for _, k := range known {
			if k.Timeline == l.Timeline && k.LSN == l.LSN {
				l = k
			}
		}
		if i == len(local)-1 && l.NewLeader == "" {
			l.Timestamp, l.NewLeader = now.Format("2006-01-02T15:04:05.000000-07:00"), self
		}
		out = append(out, l)
	}
	if keep > 0 {
		out = out[max(len(out)-keep, 0):]
	}
	for len(dcs.EncodeHistory(out)) > historyMax {
		out = out[(len(out)+9)/10:]
	}
	return out
}

// historyMax limits the size of the history key. A store rejects a value that is too long, and Consul's limit is about
// 380 KB.
const historyMax = 256 << 10
