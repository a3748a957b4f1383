package agent

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
)

func (a *Agent) syncSlots(ctx context.Context, o fsm.Ordered, act fsm.SyncSlots) {
	_, _, err := a.opt.Postgres.SyncSlots(ctx, act.Want, act.Drop)
	if len(act.Stuck) > 0 {
		dropped, failed := a.opt.Postgres.DropStuckSlots(ctx, act.Stuck)
		err = errors.Join(err, failed)
		if len(dropped) > 0 {
			a.log.Warn("dropped logical slots that held WAL on this standby for nobody", "slots", dropped)
		}
	}
	a.finished(o, pgmgr.ClassOf(err), err, events.Result{})
}

// translateSlots adds what the shared configuration says of slots.
func translateSlots(d config.Dynamic, set *events.Settings, _ *pgmgr.Config) (problems []config.Problem) {
	set.IgnoreSlots, problems = ignoredSlots(d.IgnoreSlots)
	return problems
}

// ignoredSlots reads ignore_slots. What can't be understood matches every slot, so that none is dropped
// that was to stay.
func ignoredSlots(raw json.RawMessage) ([]events.SlotMatch, []config.Problem) {
	if len(raw) == 0 {
		return nil, nil
	}
	var out []events.SlotMatch
	if err := json.Unmarshal(raw, &out); err != nil {
		return []events.SlotMatch{{}}, []config.Problem{{
			Path: "ignore_slots", Severity: config.Warning, Message: "can't be understood, so no slot is dropped",
			Hint: "write a list of mappings with name, type, database or plugin",
		}}
	}
	return out, nil
}
