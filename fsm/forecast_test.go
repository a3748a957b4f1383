package fsm_test

import (
	"slices"
	"time"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/health"
)

// Package health imports fsm, so only this package can give the simulated worlds its forecast.
func init() { fsm.Predict = predict }

func predict(s fsm.Inquiry) fsm.Prediction {
	c := health.Cluster{View: s.View}
	for _, state := range s.States {
		r := health.ReportOf(&state, state.Postgres.State.Ready)
		r.Trouble, r.Leads = health.TroubleOf(&state), state.Self == s.View.Leader.Name
		if r.Leads {
			for _, name := range s.Voters {
				r.StoreVoters = append(r.StoreVoters, health.StoreVoter{Name: string(name), Embedded: true})
				if slices.Contains(s.CutOff, name) {
					r.StoreDown = append(r.StoreDown, health.StoreServer{Name: string(name)})
				}
			}
		}
		c.Reports = append(c.Reports, r)
	}
	f := health.Assess(c).Failover
	return fsm.Prediction{
		Successor: f.Successor, Within: time.Duration(f.Seconds * float64(time.Second)), KeepsCommits: f.KeepsCommits,
		Text: f.String(),
	}
}
