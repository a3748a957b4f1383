package succession

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestWhichRestoredDataHasAllCommits(t *testing.T) {
	cold := func(stopped int64) func(*Situation) {
		return func(s *Situation) {
			s.RanAsPrimary, s.Position, s.Postgres.Data.CheckpointLSN, s.Postgres.Data.ShutdownAt = true, 1200, 1064, stopped
		}
	}
	for name, c := range map[string]struct {
		change func(*Situation)
		want   bool
	}{
		"at the final LSN":              {func(*Situation) {}, true},
		"before it":                     {func(s *Situation) { s.Position-- }, false},
		"at the end of the archive":     {func(s *Situation) { s.Position, s.RanAsPrimary = 1024, true }, true},
		"the archive lacks a record":    {func(s *Situation) { s.Position, s.View.Status.Final.LSN = 1024, 1065 }, false},
		"beyond the leader's WAL":       {func(s *Situation) { s.Position = 1201 }, false},
		"on a timeline of its own":      {func(s *Situation) { s.Postgres.Timeline = 2 }, false},
		"on an earlier one":             {func(s *Situation) { s.View.Status.Final.Timeline = 2 }, false},
		"it is still replaying":         {func(s *Situation) { s.Postgres.Replaying = true }, false},
		"it runs as a primary":          {func(s *Situation) { s.Postgres.InRecovery = false }, false},
		"it has run as one":             {func(s *Situation) { s.RanAsPrimary = true }, false},
		"a copy of the stopped primary": {cold(7), true},
		"of another stopped primary":    {cold(8), false},
		"the end is not known":          {func(s *Situation) { s.View.Status.Final.Open = true }, false},
		"the leader had older data":     {func(s *Situation) { s.View.Status.Final.Vouched = false }, false},
		"the leader crashed":            {func(s *Situation) { s.View.Status.Final = nil }, false},
		"it has taken the lock":         {func(s *Situation) { s.WonUnder, s.View.Status.Final = s.View.Status.Final, nil }, true},
		"the store is behind":           {func(s *Situation) { s.Doubted = true }, false},
	} {
		s := situation()
		s.synchronous("b")
		s.SyncData, s.Position = []events.SyncData{{Member: "b", ID: "former"}}, 1064
		s.Postgres.InRecovery, s.Postgres.Data.SegmentBytes = true, 1024
		s.View.Status.Final = &events.FinalPosition{LSN: 1064, End: 1200, Timeline: 1, ShutdownAt: 7, Vouched: true}
		c.change(&s)
		if replaced, _ := s.Replaced(); replaced == c.want {
			t.Errorf("%s: it counts as replaced: %v", name, replaced)
		}
	}
}
