package store

import (
	"context"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
)

// watchMove prints the members' progress until all have migrated. It asks the members that it knew at the start
// directly, because the old store may be gone by then.
func watchMove(ctx context.Context, s *session.Session, c session.Cluster, to string, timeout time.Duration) error {
	said := map[events.NodeName]bool{}
	for begun := s.Env.Now(); ; {
		reports, err := targetReports(ctx, s, c, session.DrawHex(16))
		if err != nil {
			return err
		}
		var waits, files []string
		for _, m := range c.All {
			switch r := reports[m.Name]; {
			case r.InForce == to:
				if !said[m.Name] {
					s.Printf("%s works on %s\n", m.Name, to)
				}
				said[m.Name] = true
				if r.File != to {
					files = append(files, string(m.Name))
				}
			case r.Problem != "":
				waits = append(waits, string(m.Name)+" ("+r.Problem+")")
			default:
				waits = append(waits, string(m.Name))
			}
		}
		if m := c.Move; m.Is(events.MoveIncoming) || m.Is(events.MoveSettled) {
			for _, n := range m.Members { // the view is the target's, and they aren't here yet
				if _, here := c.Member(n); !here {
					waits = append(waits, string(n))
				}
			}
		}
		if len(waits) == 0 {
			s.Println("Success: the cluster has been moved to " + to)
			if len(files) > 0 {
				s.Printf("Put the section of %s in the place of the old one now, and reload, in the files of: %s\n", to, strings.Join(files, ", "))
			}
			return nil
		}
		now, err := s.View(ctx)
		switch {
		case err != nil: // the old store may be gone
		case now.Move.Is(events.MoveIncoming), now.Move.Is(events.MoveSettled):
			c = now
		case now.Move == nil && len(said) == 0:
			return session.Fail("The move was rolled back, by --abort, or because the leader key had become free: the cluster is where it was")
		}
		if s.Env.Now().Sub(begun) >= timeout {
			return session.Fail("The move continues without this command. It waits for: %s\nRun the command again to watch it, or --abort",
				strings.Join(waits, ", "))
		}
		if err := routines.Wait(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}

// moveStatus shows where each member is.
func moveStatus(ctx context.Context, s *session.Session) error {
	c, err := s.View(ctx)
	if err != nil {
		return err
	}
	switch m := c.Move; {
	case m.Is(events.MoveBoth):
		s.Printf("A move to %s is under way\n", m.To)
	case m.Is(events.MoveTarget):
		s.Printf("The cluster was moved to %s\n", m.To)
		s.Follow(ctx, &c)
	case m.Is(events.MoveIncoming):
		s.Println("This store is the target of a move that has not ended")
	}
	reports, err := targetReports(ctx, s, c, session.DrawHex(16))
	if err != nil {
		return err
	}
	t := session.Table{Title: "Cluster: " + s.Name, Header: []string{"Member", "Works on", "File", "Target", "Problem"}, Right: make([]bool,
		5)}
	for _, m := range c.All {
		r := reports[m.Name]
		file := "as it should be"
		if r.err != "" {
			file = ""
		} else if r.File != r.InForce {
			file = "names " + r.File + ": change it"
		}
		problem := r.err
		if r.Target != "" && r.Problem != "" {
			problem = r.Problem
		}
		t.Rows = append(t.Rows, []string{string(m.Name), r.InForce, file, r.Target, problem})
	}
	s.Printf("%s", t.String())
	return nil
}
