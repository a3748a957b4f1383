package cutover

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
)

func pgUpgradeCommand(a *session.App) *cobra.Command {
	o := options{want: cutover.Change{Kind: cutover.Upgrade}}
	up := &o.want.Upgrade
	cmd := &cobra.Command{
		Use:   "pg-upgrade [OPTIONS] [CLUSTER_NAME]",
		Short: "Upgrade the cluster to another major version of PostgreSQL",
		Long: "Upgrade the cluster to the major version in --to-bin, which must be installed on every member. Make a backup\n" +
			"first. The cluster is down while pg_upgrade runs, and --check estimates how long that takes.\n\n" +
			"As a check, each member first starts the new version with its own configuration. The primary also checks the\n" +
			"slots and the schema, and runs `pg_upgrade --check`. Then the cluster stops, the primary is upgraded and\n" +
			"starts again, and ANALYZE runs. data_dir stays the same, and the agents remember the new bin_dir.\n" +
			"If WAL is archived by anything but a plain `pgbackrest archive-push`, the upgrade and its check need --hold.\n\n" +
			"By default the files are cloned if the file system supports it, or else copied, and the standbys are\n" +
			"reinitialized. With --link, the primary and the standbys reuse their files, which is fast at any size. That\n" +
			"makes their old data unusable. To allow a rollback, one standby keeps a copy, and needs twice the disk space.\n\n" + changingHelp,
		Example: "  regent pg-upgrade --to-bin /usr/lib/postgresql/17/bin --check\n" +
			"  regent pg-upgrade --to-bin /usr/lib/postgresql/17/bin --link --hold\n" +
			"  regent pg-upgrade --open\n  regent pg-upgrade --finish",
	}
	f := cmd.Flags()
	f.StringVar(&up.BinDir, "to-bin", "", "`DIR` with the new version's binaries, on all members")
	transfers := map[string]*bool{
		events.TransferClone: f.Bool("clone", false, "clone the data files"),
		events.TransferCopy:  f.Bool("copy", false, "copy the data files"),
		events.TransferLink:  f.Bool("link", false, "hard-link the data files; only one standby then keeps the old data for a rollback"),
	}
	f.IntVar(&up.Jobs, "jobs", 0, "number of parallel pg_upgrade jobs (default: one for each CPU, up to 16)")
	f.BoolVar(&up.DropSlots, "drop-slots", false, "upgrade even though logical slots are lost, as they are from versions before 17")
	f.StringVar(&o.member, "member", "", "with --revert: `NAME` of the member that becomes the primary, if the former primary is lost")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		for name, given := range transfers {
			if *given {
				up.Transfer = name
			}
		}
		switch {
		case !o.resume && !o.revert && !o.finish && !o.open && !filepath.IsAbs(up.BinDir):
			return cmdline.Usage(cmd, "Give --to-bin with an absolute path, or one of --resume, --revert and --finish.")
		case up.Jobs < 0:
			return cmdline.Usage(cmd, "--jobs can't be negative.")
		case o.member != "" && !o.revert:
			return cmdline.Usage(cmd, "--member goes with --revert: it is the primary that is upgraded.")
		}
		return o.validate(cmd, args, "clone copy link", "to-bin", "jobs", "drop-slots")
	}
	cmd.RunE = cmdline.OnCluster(a, func(ctx context.Context, s *session.Session, c session.Cluster) error { return runChange(ctx, s, c, o) })
	changingFlags(a, cmd, &o)
	return cmd
}

// planUpgrade completes the change with the primary's findings, and prints the plan.
func planUpgrade(s *session.Session, c session.Cluster, p *cutover.Change) error {
	found := p.Reports[p.Primary].Findings
	for _, name := range p.Members {
		if other := p.Reports[name].Findings.To; other != found.To {
			return session.Fail("%s has PostgreSQL %d on %s and %d on %s. Nothing was changed", p.Upgrade.BinDir, found.To, p.Primary, other, name)
		}
	}
	p.From.Major, p.From.BinDir, p.To.Major, p.To.BinDir = found.From, found.BinDir, found.To, p.Upgrade.BinDir
	p.Upgrade.Transfer, p.Upgrade.InitDB = found.Way, found.InitDB
	if p.Hold && p.Links() && len(p.Members) == 1 {
		const final = "--link uses up the old data, and there is no standby, so --hold could not be reverted"
		if !found.NeedsHold {
			return session.Fail("%s: leave one of them out. Nothing was changed", final)
		}
		s.Printf("  Note: %s\n", final)
	}
	for _, slot := range found.Slots {
		if !slices.ContainsFunc(p.Members, func(n events.NodeName) bool { return events.SlotName(n) == slot }) {
			s.Printf(
				"  Note: the standby that uses the slot %s is not connected, and must be reinitialized; a member does that when it returns\n", slot)
		}
	}
	s.Printf("Upgrade of cluster %s from PostgreSQL %d to %d:\n  1. All members stop. The outage begins.\n"+
		"  2. %s runs pg_upgrade (%s, %s), serves again, and runs ANALYZE.\n", s.Name, found.From, found.To, p.Primary, found.Way,
		events.Size(found.Bytes))
	planCopies(s, c, p)
	s.Printf("%s", estimateText(found.Estimate, found.Way, commitsNeedStandby(c) && len(p.Standbys()) > 0, p.Reuse))
	switch {
	case found.Way != events.TransferLink:
		s.Println("The old data is kept until --finish; --revert goes back to it.")
	case p.Reuse:
		s.Printf("--link uses up the old data of all members but %s, which keeps it until --finish. "+
			"--revert goes back to that, without the rows of unlogged tables.\n", p.Fallback)
	case len(p.Members) > 1:
		s.Printf("--link uses up the old data of %s. That of the replicas is kept until --finish; --revert goes back to it.\n", p.Primary)
	default:
		s.Println("--link uses up the old data, and there is no replica: after step 2 there is NO WAY BACK but a backup.")
	}
	return nil
}
