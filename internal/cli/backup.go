package cli

import (
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/backup"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
)

const backupHelp = "Run regent.backup.command of this host's member, if its PostgreSQL is the primary, and record the result for\n" +
	"`regent list`, `regent doctor` and the metrics. On a standby, do nothing and exit with 0. So a timer can run\n" +
	"this on all members. The leader of a standby cluster is a standby too.\n\n" +
	"The exit code is 1 if the backup fails, or if it can't be found out whether one is needed. There is no time limit.\n" +
	"Run this as the owner of the data directory, or as root, which changes to that user.\n\n" +
	"With --schedule, keep running, as in a container that has no timers. The primary makes a backup whenever the\n" +
	"present data has none, or a scheduled time has passed since the last good one. A failure is tried again, with\n" +
	"pauses that grow to an hour.\n\n" +
	"The variable REGENT_BACKUP_REPOSITORY may name where the backups go. After it has changed, earlier backups\n" +
	"don't count for --first, --if-overdue, --schedule and REGENT_FIRST_BACKUP. These three flags count another host's\n" +
	"backup only if the pgBackRest stanza of the primary's archive_command has it; after --record, any of the present\n" +
	"data will do. If the stanza can't be read, no backup is made: --schedule tries again, and the others exit with 1.\n\n" +
	"--list works on any member. With pgBackRest it shows the backups, and the times to which the cluster can be\n" +
	"restored. It records those times, on this host and in the DCS, for the web page and the metrics. The exit code\n" +
	"is 1 if the repository can't be read.\n\n" +
	"--verify runs `regent restore --verify` in regent.backup.verify_in, and records the result. It keeps a\n" +
	"twentieth of that disk free, and fails after an hour without progress. With --if-due, as from\n" +
	"regent-backup-verify.timer, only one standby does so, and only if none has passed since the last day of\n" +
	"regent.backup.verify_on began, or the last one has failed. An earlier backup, by --set, does not count as that.\n\n" +
	"With --record, nothing is run. Use that after a good backup that another host has made. CONFIG then needs only\n" +
	"scope and the DCS."

func backupCommand(a *session.App) *cobra.Command {
	var o backup.Options
	schedule, format := "", "pretty"
	cmd := &cobra.Command{
		Use: "backup [OPTIONS] [CONFIG]", Short: "Make a backup if this host has the primary, or list or verify the backups", Long: backupHelp,
		Args: func(cmd *cobra.Command, args []string) (err error) {
			if err := checkBackupFlags(cmd); err != nil {
				return err
			}
			if _, missing := os.Stat(strings.Join(args, "")); missing != nil && len(args) == 1 && cmd.Flag(args[0]) != nil {
				return cmdline.Usage(cmd, "There is no file %[1]s. Did you mean --%[1]s?", args[0])
			}
			if cmd.Flags().Changed("schedule") {
				if o.Schedule, err = backup.ParseSchedule(schedule); err != nil {
					return cmdline.Usage(cmd, "Invalid value for --schedule: %v.", err)
				}
			}
			return cmdline.AtMostOneArg(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				a.Target.File = args[0]
			}
			signals := []os.Signal{syscall.SIGINT, syscall.SIGTERM}
			if !signal.Ignored(syscall.SIGHUP) { // as it is under nohup
				signals = append(signals, syscall.SIGHUP)
			}
			if o.Verify { // or else the end of a pipe would leave the copy behind
				signals = append(signals, syscall.SIGPIPE)
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), signals...)
			defer stop()
			o.JSON = format == "json"
			return backup.Run(ctx, a, o)
		},
	}
	cmdline.FileFlag(a, cmd)
	f := cmd.Flags()
	f.BoolVar(&o.First, "first", false, "wait until the cluster runs, however long that takes; then make a backup only if it has none")
	f.BoolVar(&o.Overdue, "if-overdue", false, "make a backup only if the present data has none within regent.backup.max_age")
	f.BoolVar(&o.Full, "full", false, "make a full backup, also if regent.backup.full_on would allow a differential one")
	f.BoolVar(&o.Record, "record", false, "only record that a good backup was made just now")
	f.StringVar(&schedule, "schedule", "", "keep running, and make backups at the times of `CRON` in UTC, such as '30 2 * * *'")
	f.BoolVar(&o.List, "list", false, "show the backups and the last verification; show and record the period that can be restored")
	cmdline.FormatFlag(cmd, &format, "output format of --list: pretty or json", "pretty", "json")
	f.BoolVar(&o.Verify, "verify", false, "restore the latest backup into a private copy, check it, and record the result")
	f.StringVar(&o.Set, "set", "", "with --verify: take pgBackRest's backup with this `LABEL` instead of the latest")
	f.BoolVar(&o.Due, "if-due", false, "with --verify: only on one standby, and only if a verification is due")
	return cmd
}

func checkBackupFlags(cmd *cobra.Command) error {
	given := func(names ...string) []string {
		return slices.DeleteFunc(names, func(name string) bool { return !cmd.Flag(name).Changed || cmd.Flag(name).Value.String() == "false" })
	}
	modes := given("first", "if-overdue", "record", "schedule", "full", "list", "verify")
	switch {
	case len(given("first", "if-overdue", "record")) > 1:
		return cmdline.Usage(cmd, "Only one of --first, --if-overdue and --record can be given.")
	case len(given("first", "if-overdue", "record", "schedule")) > 1:
		return cmdline.Usage(cmd, "--schedule can't be given with --first, --if-overdue or --record.")
	case len(modes) > 1:
		return cmdline.Usage(cmd, "--%s and --%s can't be given together.", modes[0], modes[1])
	case len(given("format")) > len(given("list")):
		return cmdline.Usage(cmd, "--format goes with --list.")
	case len(given("if-due", "set")) > len(given("verify")):
		return cmdline.Usage(cmd, "--verify takes either --if-due or --set, and they go only with it.")
	}
	return nil
}
