package patronictl

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/client/session"
)

func footers(c session.Cluster) string {
	var b strings.Builder
	if c.Paused() {
		b.WriteString(" Maintenance mode: on\n")
	}
	b.WriteString(changeFooter(c.Record))
	var bare []string
	for _, m := range c.All {
		if m.Unfenced == events.WaivedFencingOff {
			bare = append(bare, string(m.Name))
		}
	}
	if len(bare) > 0 {
		b.WriteString(" Fencing off: no deadline ends the primary " + strings.Join(bare, ", ") + "\n")
	}
	for _, o := range c.Orphans() {
		advice := "start its agent, or stop it. If its agent runs, check that it reaches this cluster's DCS"
		if _, registered := c.ClusterView.Member(events.NodeName(o.Name)); registered {
			advice = "see `regent why` on its host, or stop it"
		}
		b.WriteString(" Primary without the leader key: " + o.Name + ", found by " + strings.Join(o.SeenBy, ", ") +
			"; it takes writes, and nobody takes over while it does: " + advice + "\n")
	}
	for _, m := range c.All {
		if m.GivenUp != "" {
			b.WriteString(" Lost by " + string(m.Name) + " when it rejoined: " + m.Loss() + ". To dismiss this: regent list --acknowledge " +
				string(m.Name) + "\n")
		}
		if m.Barred != "" {
			b.WriteString(" Cannot be the primary: " + string(m.Name) + ": " + m.Barred + "\n")
		}
		if m.ApplyDelay > 0 {
			b.WriteString(" Delayed replica: " + string(m.Name) + " replays " + m.ApplyDelay.String() + " late")
			if m.AwaitsDelay {
				b.WriteString(", and streams again when it has replayed the WAL that it has")
			}
			b.WriteString("\n")
		}
		if m.AwaitsArchive {
			b.WriteString(" Waiting for the WAL archive: " + string(m.Name) + ": its restore_command is slow or hangs\n")
		}
		if m.Stranded != "" {
			b.WriteString(" Not replicating: " + string(m.Name) + ": " + m.Stranded + "\n")
		}
	}
	for _, m := range c.All {
		b.WriteString(session.StuckSlotsFooter(m))
		if m.Impostors != "" {
			b.WriteString(" Another replication client uses the name " + m.Impostors + ": find it in pg_stat_replication on " + string(m.Name) +
				", and give it another application_name\n")
		}
	}
	b.WriteString(session.SlotLossFooter(c.Status.SlotLosses))
	if f := c.Failover; f.ScheduledAt != "" {
		b.WriteString(" Switchover scheduled at: " + f.ScheduledAt + "\n")
		to := string(f.Candidate)
		if to == "" && f.Site != "" {
			to = "site " + session.Printable(string(f.Site))
		}
		for _, line := range []struct{ word, name string }{{"from", string(f.Leader)}, {"to", to}} {
			if line.name != "" {
				b.WriteString(strings.Repeat(" ", 24-len(line.word)) + line.word + ": " + line.name + "\n")
			}
		}
	}
	return b.String()
}

// changeFooter is what `list` says of an upgrade or restore.
func changeFooter(r cutover.Record) string {
	ch, text := r.Change, ""
	if ch.Halts() {
		text = fmt.Sprintf(" Stopped by `regent %s` (--resume, --revert): %s\n", ch.Kind, ch.Progress())
	} else if ch.Held() {
		text = fmt.Sprintf(" Closed to applications until `regent %s --open`; no WAL is archived\n", ch.Kind)
	} else if ch.Open() {
		text = fmt.Sprintf(" Old data is kept until `regent %s --finish`\n", ch.Kind)
	}
	if p := r.Proposed; p != nil && p.Fallback != "" {
		text += fmt.Sprintf(" %s copies its relation files for `regent pg-upgrade`. "+
			"If that command was killed, run it again with --check to remove the copy\n", p.Fallback)
	}
	for _, name := range slices.Sorted(maps.Keys(ch.Reports)) {
		if r := ch.Reports[name]; r.Problem != "" {
			text += fmt.Sprintf(" %s on %s: failed to %s\n", ch.Kind, name, session.Printable(r.Problem))
		} else if r.Doing != "" {
			text += fmt.Sprintf(" %s on %s: %s\n", ch.Kind, name, session.Printable(r.Doing))
		}
	}
	return text
}
