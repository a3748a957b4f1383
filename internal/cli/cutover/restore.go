package cutover

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/pgmgr/restore"
)

func restoreCommand(a *session.App) *cobra.Command {
	o := options{want: cutover.Change{Kind: cutover.Restore}}
	r := &o.want.Restore
	var side restore.SideRestore
	var verify bool
	cmd := &cobra.Command{
		Use:   "restore [OPTIONS] [CLUSTER_NAME]",
		Short: "Restore the cluster from a backup, optionally to a point in time",
		Long: "Restore the cluster from a backup, up to a target or to the end of the WAL archive. The cluster stops, and\n" +
			"loses everything that was written after the target. One member restores the backup and becomes the primary,\n" +
			"and the others copy it. The agents must be running, but PostgreSQL need not be.\n\n" +
			"A time means what the cluster held at that time, even if it has been restored since. The timeline is chosen\n" +
			"by the cluster's history, and named before anything stops.\n\n" +
			"The dynamic configuration is kept. If a member is down and its slot is still retained, check_timeline is\n" +
			"turned on, so that Patroni is not promoted with the old data.\n\n" +
			"The backup is fetched by bootstrap.method, or else by the first of create_replica_methods that has no_leader\n" +
			"or no_params. A bootstrap.method whose program has createcluster or initdb in its name is skipped.\n" +
			"A recovery target that the method sets is ignored. The method must fetch a backup from before\n" +
			"the target. With pgBackRest, a backup that suits the timeline, and a time or an LSN, is chosen before\n" +
			"anything stops. In other cases, select one with --arg.\n\n" + intoHelp + "\n\n" + changingHelp,
		Example: "  regent restore --to-time '2026-12-24 10:00:00+01:00'\n" +
			"  regent restore --to-name 'before the release' --arg=--set=20261223-023000F\n" +
			"  regent restore --finish\n  regent restore --into /var/tmp/yesterday --to-time '2026-12-24 10:00:00+01:00'\n" +
			"  regent restore --into /var/tmp/verify --verify",
	}
	f := cmd.Flags()
	f.String("to-time", "", "restore what was committed up to this `TIME`; the default time zone is yours")
	f.String("to-name", "", "restore up to the restore point with this `NAME`")
	f.String("to-lsn", "", "restore up to this `LSN`")
	f.String("to-xid", "", "restore up to and including the transaction `XID`")
	f.String("before-xid", "", "restore what was committed before the transaction `XID`, and not that transaction")
	f.StringVar(&r.Timeline, "timeline", "",
		"follow timeline `N` of the archive; also latest, or current for the backup's (default: the cluster's at the target)")
	f.StringVar(&r.Method, "method", "", "`NAME` of the configured method to use")
	f.StringArrayVar(&r.Args, "arg", nil, "one more `ARGUMENT` for the method's command; may be repeated")
	f.StringVar(&o.member, "member", "",
		"`NAME` of the member that restores, or that becomes the primary after --revert (default: the leader)")
	f.StringVar(&side.Dir, "into", "", "leave the cluster alone: restore into the empty `DIRECTORY`, and start a private server there")
	f.IntVar(&side.Port, "port", 0, "with --into: `PORT` of that server (default: this member's plus one)")
	f.BoolVar(&verify, "verify", false, "with --into: check the copy for corruption, remove it, and exit with 1 on any fault")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if err := validateInto(cmd, args, side); err != nil {
			return err
		}
		if side.Dir != "" {
			side.AcceptGap, o.discard = o.discard, false
		}
		if err := o.validate(cmd, args, "to-time to-name to-lsn to-xid before-xid", "timeline", "method", "arg"); err != nil {
			return err
		}
		return readTarget(a, cmd, r)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		side.RestoreOptions = *r
		if side.Dir != "" {
			return cmdline.Run(a, func(ctx context.Context, args []string) error { return restoreInto(ctx, a, args, side, verify) })(cmd, args)
		}
		return cmdline.OnCluster(a, func(ctx context.Context, s *session.Session, c session.Cluster) error {
			return runChange(ctx, s, c, o)
		})(cmd, args)
	}
	changingFlags(a, cmd, &o)
	f.Lookup("discard-writes").Usage += "; with --resume or --into: lose all writes after a gap in the archive"
	return cmd
}

// readTarget validates the recovery target now, because PostgreSQL would reject it only when the cluster is already
// down. An empty target is a script's mistake, and does not mean the end of the archive.
func readTarget(a *session.App, cmd *cobra.Command, r *events.RestoreOptions) error {
	for by, form := range map[string]string{
		"time": `.+`, "name": `[^\x00-\x1f]+`, "lsn": `[[:xdigit:]]{1,8}/[[:xdigit:]]{1,8}`, "xid": `[1-9]\d{0,18}`,
		events.BeforeXID: `[1-9]\d{0,18}`,
	} {
		if f := cmp.Or(cmd.Flags().Lookup("to-"+by), cmd.Flags().Lookup(by)); f.Changed {
			r.By, r.Target = by, f.Value.String()
			if !regexp.MustCompile("^"+form+"$").MatchString(r.Target) || len(r.Target) > 63 {
				return cmdline.Usage(cmd, "Invalid value for '--%s': '%s'.", f.Name, r.Target)
			}
		}
	}
	if !regexp.MustCompile(`^(|current|latest|[1-9]\d{0,8})$`).MatchString(r.Timeline) {
		return cmdline.Usage(cmd, "Invalid value for '--timeline': '%s' is not a number, current or latest.", r.Timeline)
	}
	if r.By != "time" {
		return nil
	}
	at, err := a.ParseTime(r.Target)
	if err != nil {
		return cmdline.Usage(cmd, "Invalid value for '--to-time': '%s' is not a time like '2026-12-24 10:00:00+01:00'.", r.Target)
	}
	if now := a.Env.Now(); at.After(now) {
		const layout = "2006-01-02 15:04:05-07:00"
		return cmdline.Usage(cmd,
			"Invalid value for '--to-time': %s is in the future; it is %s now. "+
				"Check the time zone, or give no target to restore to the end of the archive.",
			at.In(now.Location()).Format(layout), now.Format(layout))
	}
	r.Target = at.UTC().Format(events.TargetTimeLayout)
	return nil
}

// planRestore prints the plan.
func planRestore(s *session.Session, c session.Cluster, p *cutover.Change) error {
	r, target := p.Restore, "the end of the archive"
	if r.By == events.BeforeXID {
		target = "just before transaction " + r.Target
	} else if r.By != "" {
		target = r.By + " '" + r.Target + "'"
	}
	s.Printf("Restore of cluster %s up to %s:\n  1. All members stop. The outage begins.\n"+
		"  2. %s restores by the method %s, replays WAL, and serves again.\n", s.Name, target, p.Primary, p.Reports[p.Primary].Findings.Way)
	planCopies(s, c, p)
	p.Bytes = p.Reports[p.Primary].Findings.Bytes
	if away := unguarded(c); len(away) > 0 {
		s.Printf("Down, and still with the current data: %s. check_timeline will be set, so that it can't lead under Patroni either.\n",
			session.Printable(strings.Join(away, ", ")))
	}
	s.Println("The cluster loses everything that was written later, and its logical slots. Unlogged tables come back empty. " +
		"The current data is kept until --finish; --revert goes back to it.")
	return nil
}

// unguarded returns the slots of members that are down, unless check_timeline is on. Such a member may return with any
// agent. Its data has the same system identifier as the restored data, and more WAL.
func unguarded(c session.Cluster) []string {
	if c.Dynamic.Get("check_timeline").IsOn() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Status.RetainSlots), func(slot string) bool {
		return slices.ContainsFunc(c.All, func(m session.Member) bool { return events.SlotName(m.Name) == slot })
	})
}

// checkTimelines sets check_timeline in the configuration that a transaction writes.
func checkTimelines(t *dcs.Txn) error {
	for i, w := range t.Writes {
		if w.Key != dcs.KeyConfig {
			continue
		}
		config, err := pyfmt.Parse(w.Value)
		if err == nil && config.IsObject() && !config.Get("check_timeline").IsOn() {
			config.Set("check_timeline", pyjson.Bool(true))
			t.Writes[i].Value, err = dcs.CompactJSON([]byte(config.JSON()))
		}
		if err != nil {
			return fmt.Errorf("set check_timeline: %w", err)
		}
	}
	return nil
}
