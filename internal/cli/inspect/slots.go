package inspect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
)

func slotsCommand(a *session.App) *cobra.Command {
	format, acknowledged := "pretty", ""
	cmd := &cobra.Command{
		Use:   "slots [OPTIONS] [CLUSTER_NAME]",
		Short: "Show the replication slots, and on which members they would survive a failover",
		Long: "Show each replication slot of the leader: its consumer, its lag, the WAL that it retains, and the members on\n" +
			"which it would survive a failover. Slots whose consumers have missed changes are listed below the table.",
		Args: cmdline.AtMostOneArg,
		RunE: cmdline.On(a, func(ctx context.Context, s *session.Session) error {
			if acknowledged != "" {
				return acknowledgeLoss(ctx, s, acknowledged)
			}
			return showSlots(ctx, s, format)
		}),
	}
	cmdline.FormatFlag(cmd, &format, "output format: pretty or json", "pretty", "json")
	cmd.Flags().StringVar(&acknowledged, "acknowledge", "", "end the alarm for this `SLOT`, whose consumer has missed changes")
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func showSlots(ctx context.Context, s *session.Session, format string) error {
	c, err := s.Look(ctx)
	if err != nil {
		return err
	}
	leader, ok := c.Find(c.Leader.Name)
	if !ok {
		return session.Fail("Cluster %s has no leader", s.Name)
	}
	caller, err := s.Env.Dial(s.Config.Ctl)
	if err != nil {
		return err
	}
	var o health.SlotOverview
	switch r := s.Call(ctx, caller, leader, http.MethodGet, "slots", nil, session.ReplyTimeout); {
	case r.Status != http.StatusOK:
		return session.Fail("The leader %s doesn't report its slots: %s", leader.Name, r.Text)
	case json.Unmarshal([]byte(r.Text), &o) != nil || o.Member == "": // Patroni and older releases treat the path as a health check
		return session.Fail("The leader %s doesn't report its slots: it runs Patroni, or an older release", leader.Name)
	}
	if format == "json" {
		text, err := json.MarshalIndent(o, "", "  ")
		s.Printf("%s\n", text)
		return err
	}
	s.Printf("%s%s", slotTable(o, c), session.SlotLossFooter(o.Losses))
	for _, m := range c.All {
		s.Printf("%s", session.StuckSlotsFooter(m))
	}
	return nil
}

func slotTable(o health.SlotOverview, c session.Cluster) string {
	size := func(n *uint64) string {
		if n == nil {
			return ""
		}
		return events.Size(int64(*n))
	}
	t := session.Table{
		Title:  "Slots on " + string(o.Member),
		Header: []string{"Slot", "Type", "Database", "State", "Consumer", "Lag", "Retained", "Survives on"},
		Right:  []bool{false, false, false, false, false, true, true, false},
	}
	var below strings.Builder
	for _, slot := range o.Slots {
		var keeping []string
		for _, next := range slot.Successors {
			switch {
			case next.Keeps == nil:
				keeping = append(keeping, string(next.Member)+" (unknown)")
			case next.Loses():
				below.WriteString(session.Printable(fmt.Sprintf(" A failover to %s would lose %s: %s", next.Member, slot.Name, next.Why)) + "\n")
			default:
				keeping = append(keeping, string(next.Member))
			}
		}
		ofMember := slices.Contains(c.Status.RetainSlots, slot.Name) ||
			slices.ContainsFunc(c.All, func(m session.Member) bool { return events.SlotName(m.Name) == slot.Name })
		switch {
		case slot.Permanent && len(keeping) == 0:
			keeping = []string{"no member"}
		case !slot.Permanent && !ofMember:
			keeping = []string{"(not in slots)"}
		}
		t.Rows = append(t.Rows, []string{
			slot.Name, slot.Type, slot.Database, slot.State, slot.Consumer, size(slot.Lag), size(slot.Retained), strings.Join(keeping, ", "),
		})
	}
	return t.String() + below.String()
}

// acknowledgeLoss takes a loss out of the status key. The leader writes that key each loop_wait, so it may take several tries.
func acknowledgeLoss(ctx context.Context, s *session.Session, slot string) error {
	for range 10 {
		c, err := s.View(ctx)
		if err != nil {
			return err
		}
		rest := slices.DeleteFunc(append([]events.SlotLoss{}, c.Status.SlotLosses...), func(l events.SlotLoss) bool { return l.Name == slot })
		switch {
		case len(rest) == len(c.Status.SlotLosses):
			return session.Fail("No loss is recorded for the slot %s", slot)
		case !c.Leader.Locked() || c.Status.Version <= c.Leader.Version: // a write would make the former leader's positions look current
			return session.Fail("The leader is changing. Try again afterwards")
		}
		old, _ := c.Stored.Get(dcs.KeyStatus)
		err = s.Commit(ctx, dcs.Txn{
			Guards: []dcs.Guard{{Key: dcs.KeyStatus, Version: c.Status.Version}, {Key: dcs.KeyLeader, Version: c.Leader.Version}},
			Writes: []dcs.Write{dcs.Put(dcs.KeyStatus, dcs.EncodeStatus(old.Value, dcs.StatusData{Optime: c.Status.Optime, SlotLosses: rest}))},
		})
		switch {
		case err == nil:
			s.Println("The loss of the slot " + session.Printable(slot) + " is acknowledged")
			return nil
		case !errors.Is(err, dcs.ErrRefused):
			return session.Fail("The store did not confirm the change (%v). `regent slots` shows whether it was made", err)
		}
	}
	return session.Fail("The status key kept changing. Try again")
}
