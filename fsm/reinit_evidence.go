package fsm

import (
	"fmt"

	"github.com/pgregent/regent/events"
)

// Data is replaced only on evidence about the data, never for lack of progress alone (S45).

// cannotStream reports that following has failed several times, and that the cause is known to be in the data: the leader has
// removed its WAL. Any other standby keeps trying, and so does one that can't be replaced now.
func (s *State) cannotStream() bool {
	return s.Rejoin.Stalls > maxStalls && s.Rejoin.Gone && s.Rejoin.NoCopy == ""
}

// needsClone reports whether a reinitialization is the only way left to rejoin, and is allowed.
func (s *State) needsClone() (bool, string) {
	r := s.Rejoin
	var text string
	switch {
	case r.Reinit:
		return true, "an operator asked for a reinitialization"
	case dataDirEmpty(s):
		return true, "no data here"
	case s.verdict() == events.VerdictClone:
		text = "pg_rewind can't help: " + r.Verdict.Why
	case s.pg().Data.Content == events.DataBroken && !s.pg().Data.SystemID.Valid():
		return false, "the control file can't be read: " + s.pg().Data.Problem
	case s.verdict() == events.VerdictRewind && !s.rewindMayHelp():
		text = "the histories have diverged, and pg_rewind failed or is not possible: " + orNone(r.Why)
	case r.Copied:
		return false, "this member has been reinitialized once, and doing it again would not help: " + orNone(r.Why)
	case !s.comparedWithThisLeader(): // another leader may have the WAL, and an operator may have replaced the data while the agent was down
		return false, "other ways to rejoin have not been tried yet"
	case s.cannotStream() && s.Settings.ReinitIfWALRemoved && s.Postgres.Compared == s.Store.LeaderSince:
		return true, walGone + ", which has all that this replica has"
	case s.cannotStream():
		text = walGone
	case r.Starts > maxStarts && r.Rewound:
		text = fmt.Sprintf("PostgreSQL did not come up in %d starts after pg_rewind: %s", r.Starts, r.Why)
	default:
		return false, "other ways to rejoin have not been tried yet"
	}
	if !s.Settings.RemoveDataDir {
		return false, text + "; reinitializing would remove the data directory, which remove_data_directory_on_diverged_timelines does not allow"
	}
	if s.verdict() != "" && r.NoCopy != "" {
		return false, text + "; no new copy can be made: " + r.NoCopy
	}
	return true, text
}

// replaceCause names what needsClone has found.
func (s *State) replaceCause() events.ReplaceCause {
	switch v := s.verdict(); {
	case s.Rejoin.Reinit:
		return s.ReinitCause()
	case v == events.VerdictClone || v == events.VerdictRewind:
		return events.ReplaceDiverged
	case s.cannotStream():
		return events.ReplaceWALRemoved
	}
	return events.ReplaceRewound
}

// WouldReplace reports whether this result of a comparison may lead to a stop of the standby for a new copy. The agent then
// checks that the copy can be made, and says in NoCopy why not.
func (s *State) WouldReplace(d events.Divergence) (events.ReplaceCause, bool) {
	switch {
	case s.Phase != Rejoining:
		return "", false
	case d.Gone && s.Rejoin.Stalls >= maxStalls:
		return events.ReplaceWALRemoved, s.Settings.RemoveDataDir || s.Settings.ReinitIfWALRemoved
	}
	return events.ReplaceDiverged, d.Verdict == events.VerdictClone && s.Settings.RemoveDataDir
}

// noteReplay withdraws the evidence against a standby that replays WAL, or whose replay is held up by the user's own
// settings. Such a standby has the WAL that it needs next, from an archive or in pg_wal, whatever the leader has
// removed.
func (s *State) noteReplay(was events.PostgresState) {
	p := s.pg()
	advanced := was.Ready && was.PID == p.PID && p.Replayed > was.Replayed
	if advanced || s.replayHeld() != "" {
		s.Rejoin.replays()
	}
	if advanced && p.InRecovery && p.Timeline > was.Timeline {
		s.Rejoin.dropVerdict() // PostgreSQL has found a way to the next timeline
	}
	untried := s.Rejoin.Starts == 0 && s.Rejoin.Stalls == 0
	if !p.Running && untried && p.Data.ID != "" {
		s.Rejoin.dropRewound() // it has kept its identity, so it needed no rewind after all
	}
}

// cascadedFrom returns the member that this one streams from instead of the leader, or "".
func (s *State) cascadedFrom() events.NodeName {
	if up := s.upstream(); up != nil && up.Name != s.leader().Name {
		return up.Name
	}
	return ""
}
