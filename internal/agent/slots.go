package agent

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/slots"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
)

// syncSlots carries out all changes to the slots, and continues if one of them fails.
func (a *Agent) syncSlots(ctx context.Context, o fsm.Ordered, act fsm.SyncSlots) {
	pg := a.opt.Postgres
	var result events.Result
	ctx = pgmgr.RecordChoices(ctx, &result)
	var errs []error
	if len(act.Want)+len(act.Drop) > 0 {
		_, dropped, err := pg.SyncSlots(ctx, act.Want, act.Drop)
		errs = append(errs, err)
		if len(dropped) > 0 {
			a.log.Info("dropped physical slots", "slots", dropped)
		}
		a.freeWAL(ctx, slices.DeleteFunc(dropped, func(name string) bool { return !slices.Contains(act.Crowding, name) }))
	}
	drop := func(names []string, standby bool) []string {
		if len(names) == 0 {
			return nil
		}
		dropped, err := pg.DropLogicalSlots(ctx, names, standby)
		errs = append(errs, err)
		return dropped
	}
	if dropped := drop(act.Stuck, true); len(dropped) > 0 {
		a.log.Warn("dropped unused logical slots that retained WAL on this standby", "slots", dropped)
	}
	if dropped := append(drop(act.Discard, true), drop(act.Remove, false)...); len(dropped) > 0 {
		a.log.Info("dropped logical slots", "slots", dropped)
	}
	for _, database := range slices.Sorted(maps.Keys(act.Advance)) {
		errs = append(errs, pg.AdvanceSlots(ctx, database, act.Advance[database]))
	}
	for _, slot := range act.Create {
		errs = append(errs, pg.CreateLogicalSlot(ctx, slot, act.Native))
	}
	for _, slot := range act.Enlist {
		errs = append(errs, pg.EnableFailover(ctx, slot))
	}
	for _, slot := range act.Fetch {
		errs = append(errs, pg.FetchSlot(ctx, *act.From, slot, failoverSlots(act)))
	}
	if act.Check != "" {
		from, err := pg.CopyProtectedFrom(ctx, *act.From, act.Check, act.Through)
		result.Position, errs = from, append(errs, err)
	}
	err := errors.Join(errs...)
	a.finished(o, pgmgr.ClassOf(err), err, result)
}

// freeWALWait is how long other work on slots waits for freeWAL. PostgreSQL finishes the checkpoint in any case.
const freeWALWait = 5 * time.Second

// freeWAL requests a checkpoint, which removes the WAL that dropped slots have retained. The next regular one could come too late.
func (a *Agent) freeWAL(ctx context.Context, givenUp []string) {
	if len(givenUp) == 0 {
		return
	}
	a.log.Warn("gave up the slots of members that do not stream, because their WAL would fill this disk: "+
		"to stream from here, they need the archive or a new copy", "slots", givenUp, "setting", "regent.limit_member_slots")
	ctx, cancel := context.WithTimeout(ctx, freeWALWait)
	defer cancel()
	if err := a.opt.Postgres.Checkpoint(ctx); err != nil && ctx.Err() == nil {
		a.log.Warn("cannot request a checkpoint; the WAL is removed by the next one", "err", err)
	}
}

func failoverSlots(act fsm.SyncSlots) pgmgr.FailoverSlots {
	switch {
	case act.Seed:
		return pgmgr.SeedThem
	case act.Native:
		return pgmgr.LeaveThem
	}
	return pgmgr.CopyThem
}

// tellSlots logs what has changed about the slots. It runs before the step's actions, so no slot is re-created without
// a log line.
func (a *Agent) tellSlots(before *fsm.State) {
	if stuck := a.state.StuckSlots(); stuck != "" && stuck != before.StuckSlots() {
		a.log.Warn("slots retain WAL on this standby and are not advancing: they are dropped after member_slots_ttl, "+
			"unless ignore_slots names them", "slots", stuck, "member_slots_ttl", a.state.Settings.MemberSlotsTTL)
	}
	for _, n := range a.state.Permanent.Notes {
		if slices.Contains(before.Permanent.Notes, n) {
			continue
		}
		switch n.Kind {
		case slots.Recreated:
			a.log.Error("a permanent slot has to be re-created: its consumer misses the changes that it had not read, and must copy its data again",
				"slot", n.Slot, "reason", n.Why)
		case slots.Ahead:
			a.log.Error("a consumer has read changes that were lost with the former primary: it must resume from the slot's position, "+
				"not from its own",
				"slot", n.Slot, "reason", n.Why)
		case slots.Lost:
			a.log.Warn("PostgreSQL has invalidated a slot on this member; it is replaced", "slot", n.Slot)
		case slots.Unsafe:
			a.log.Warn("a logical slot may not survive a failover to this member", "slot", n.Slot, "reason", n.Why)
		case slots.Safe:
			a.log.Info("a logical slot is safe to be used after a failover to this member", "slot", n.Slot)
		case slots.Failed:
			a.log.Warn("cannot maintain the replication slots", "err", n.Why)
		}
	}
}

// translateSlots adds the slot settings from the dynamic configuration.
func translateSlots(d config.Dynamic, set *events.Settings, server *pgmgr.Config) []config.Problem {
	ignored, problems := ignoredSlots(d.IgnoreSlots)
	slots, unclear := d.PermanentSlots()
	set.Slots, set.IgnoreSlots = slots, append(ignored, unclear...)
	if slices.ContainsFunc(slots, events.PermanentSlot.Logical) && !set.Tags.NoFailover && !set.Tags.NoStream || syncsSlots(server) {
		forceFeedback(server)
	}
	set.HoldConsumers = d.HoldConsumers && set.UseSlots
	server.HoldConsumers = set.HoldConsumers
	server.MaySyncSlots = set.UseSlots && set.Tags.ReplicateFrom == "" && !set.Tags.NoStream
	server.SyncsSlots = syncsSlots(server) && server.MaySyncSlots
	return problems
}

// syncsSlots reports whether sync_replication_slots is on. PostgreSQL then also needs hot_standby_feedback. Without it,
// PostgreSQL neither synchronizes nor drops its synchronized slots, and nothing else may drop them. They would retain
// WAL forever after being removed from the setting slots.
func syncsSlots(server *pgmgr.Config) (on bool) {
	for _, all := range []map[string]string{server.Parameters, server.Replica.Parameters} {
		for name, value := range all {
			if strings.EqualFold(name, "sync_replication_slots") {
				on = slices.Contains([]string{"on", "true", "yes", "1"}, strings.ToLower(value))
			}
		}
	}
	return on
}

// forceFeedback turns hot_standby_feedback on, so that the primary keeps the catalog rows that copies of logical slots
// need. It is set for all roles: a primary ignores it, so a promotion needs no change of the configuration.
func forceFeedback(server *pgmgr.Config) {
	const feedback = "hot_standby_feedback"
	without := func(all map[string]string) map[string]string {
		rest := map[string]string{}
		maps.Copy(rest, all)
		maps.DeleteFunc(rest, func(name, _ string) bool { return strings.EqualFold(name, feedback) })
		return rest
	}
	server.Parameters, server.Replica.Parameters = without(server.Parameters), without(server.Replica.Parameters)
	server.Parameters[feedback] = "on"
}

// relayFeedback wraps Options.Settings to turn hot_standby_feedback on when a member that streams from this one needs
// it. No configuration file can know that. The wrapper reads the state, so only the loop may call it.
func (a *Agent) relayFeedback() {
	read := a.opt.Settings
	a.opt.Settings = func(shared []byte, patroni bool) (events.Settings, pgmgr.Config, error) {
		set, server, err := read(shared, patroni)
		if err == nil && a.state.RelaysFeedback() {
			forceFeedback(&server)
		}
		return set, server, err
	}
}

// ignoredSlots parses ignore_slots. An invalid value matches every slot, so that no slot is dropped by mistake.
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
