package rolling

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/session"
)

// restartPlanKey is in the store while a rolling restart is unfinished. No member reads it.
const restartPlanKey = "regent/rolling-restart"

const errSuperseded = session.Failure("Another rolling restart has replaced this one")

// restartPlan is written once by each command. It records no progress: the members' start times show which are done, so
// the plan is correct wherever a command was interrupted. If two commands run, the one that wrote last continues.
type restartPlan struct {
	// Started has each server's start time from before the rolling restart.
	Started map[events.NodeName]string `json:"started"`
	// By identifies the command that wrote the plan.
	By      string `json:"by"`
	version events.Revision
}

// loadRestartPlan returns an empty plan where there is none, or none that can be read.
func loadRestartPlan(ctx context.Context, store dcs.Store) (*restartPlan, error) {
	ctx, cancel := context.WithTimeout(ctx, session.ViewTimeout)
	defer cancel()
	v, err := store.View(ctx, dcs.Linearizable)
	if err != nil {
		return nil, fmt.Errorf("read the plan of the rolling restart: %w", err)
	}
	kv, _ := v.Get(restartPlanKey)
	p := &restartPlan{version: kv.Version}
	if json.Unmarshal(kv.Value, p) != nil {
		p.Started = nil
	}
	return p, nil
}

func (p *restartPlan) names() []events.NodeName { return slices.Sorted(maps.Keys(p.Started)) }

// left are the members that have yet to be restarted, in their order.
func (p *restartPlan) left(now round) []session.Member {
	return now.LeaderLast(slices.DeleteFunc(slices.Clone(now.All), func(m session.Member) bool {
		started, planned := p.Started[m.Name]
		return !planned || !sameMoment(started, now.of[m.Name].Started)
	}))
}

// sameMoment compares two start times. A reload may change the time zone in which a server reports its start.
func sameMoment(a, b string) bool {
	const layout = "2006-01-02 15:04:05Z07:00"
	x, errX := time.Parse(layout, a)
	y, errY := time.Parse(layout, b)
	return a == b || errX == nil && errY == nil && x.Equal(y)
}

func (p *restartPlan) save(ctx context.Context, store dcs.Store) error {
	p.By = rand.Text()
	value, err := json.Marshal(p)
	if err != nil {
		return fmt.Errorf("write the plan of the rolling restart: %w", err)
	}
	return p.commit(ctx, store, dcs.Put(restartPlanKey, value))
}

// stands returns nil while the plan in the store is this command's.
func (p *restartPlan) stands(ctx context.Context, store dcs.Store) error {
	stored, err := loadRestartPlan(ctx, store)
	if err != nil {
		return err
	}
	if stored.By != p.By {
		return errSuperseded
	}
	p.version = stored.version
	return nil
}

func (p *restartPlan) remove(ctx context.Context, store dcs.Store) error {
	if err := p.stands(ctx, store); err != nil {
		return err
	}
	return p.commit(ctx, store, dcs.Write{Key: restartPlanKey, Delete: true})
}

func (p *restartPlan) commit(ctx context.Context, store dcs.Store, w dcs.Write) error {
	ctx, cancel := context.WithTimeout(ctx, session.ViewTimeout)
	defer cancel()
	_, err := store.Commit(ctx, dcs.Txn{
		Guards: []dcs.Guard{dcs.Unchanged(restartPlanKey, p.version)}, Writes: []dcs.Write{w},
	})
	switch {
	case errors.Is(err, dcs.ErrRefused):
		return errSuperseded
	case err != nil:
		return fmt.Errorf("write the plan of the rolling restart: %w", err)
	}
	return nil
}
