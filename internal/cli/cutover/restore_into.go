package cutover

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/backup"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/restore"
)

const intoHelp = "With --into, the cluster keeps running, and only archives its latest WAL. The backup is restored into a directory\n" +
	"on this host, and started there as a private server, for example to fetch one table. Run this on a member's host,\n" +
	"as root or as the owner of its data directory.\n\n" +
	"With --into and --verify, the copy is checked with pg_checksums and pg_amcheck, and then removed. The exit code\n" +
	"is 1 if the backup does not restore, the archive has a gap, or the data is damaged."

// validateInto refuses the options that concern the cluster.
func validateInto(cmd *cobra.Command, args []string, side restore.SideRestore) (err error) {
	f := cmd.Flags()
	switch {
	case !f.Changed("into") && f.Changed("port"):
		return cmdline.Usage(cmd, "--port goes with --into.")
	case !f.Changed("into") && f.Changed("verify"):
		return cmdline.Usage(cmd, "--verify goes with --into.")
	case !f.Changed("into"):
		return nil
	case f.Changed("verify") && f.Changed("discard-writes"):
		return cmdline.Usage(cmd, "--verify and --discard-writes can't be given together.")
	case side.Dir == "":
		return cmdline.Usage(cmd, "Invalid value for '--into': ''.")
	case f.Changed("port") && (side.Port < 1 || side.Port > 65535):
		return cmdline.Usage(cmd, "Invalid value for '--port': %d is not between 1 and 65535.", side.Port)
	}
	const allowed = "into port verify to-time to-name to-lsn to-xid before-xid timeline method arg force discard-writes config-file"
	f.Visit(func(given *pflag.Flag) {
		if !slices.Contains(strings.Fields(allowed), given.Name) {
			err = cmdline.Usage(cmd, "--into and --%s can't be given together.", given.Name)
		}
	})
	return cmp.Or(err, cmdline.AtMostOneArg(cmd, args))
}

// restoreInto works on this host. It needs no store, agent or primary.
func restoreInto(ctx context.Context, a *session.App, args []string, o restore.SideRestore, verify bool) (err error) {
	if o.Dir, err = filepath.Abs(o.Dir); err != nil {
		return err
	}
	wasRoot, asOwner := os.Geteuid() == 0, ""
	c, err := besideMember(a, args, o.Dir)
	if err != nil {
		return err
	}
	if wasRoot {
		asOwner = "runuser -u " + backup.OwnerOf(c.Postgres.DataDir) + " -- "
	}
	cfg := backup.LocalServer(ctx, c)
	o.Port = cmp.Or(o.Port, cfg.Port%65535+1)
	if verify {
		return verifyBackup(ctx, a, cfg, o)
	}
	if err := archiveNow(ctx, a, "", true); err != nil {
		a.Printf("Note: the primary's latest WAL may not be archived yet: %s.\n", session.Printable(err.Error()))
	}
	var g pgmgr.Gauge
	stop := backup.ReportProgress(ctx, a, &g)
	s, err := restore.RestoreInto(ctx, cfg, o, &g, a.Env.Log)
	stop()
	switch {
	case err != nil && s.DataDir == "" && s.Gap != "":
		return session.Fail("The copy would lack the latest transactions, so it was removed: %v\n"+
			"Repair the archive, and repeat the command. To get a copy without all writes after the gap, add --discard-writes", err)
	case err != nil && s.DataDir == "":
		return session.Fail("Nothing was restored: %v", err)
	case err != nil:
		return session.Fail("The restore has failed: %v\n"+
			"The cluster was not touched. The logs stay in %s until the next try.", err, s.SocketDir)
	}
	if s.Backup != "" {
		a.Printf("Backup %s is restored.\n", s.Backup)
	}
	result, _, _ := strings.Cut(s.Result, events.ResultWarning)
	login := "-h " + s.SocketDir + " -p " + strconv.Itoa(o.Port) + " -U " + cfg.Superuser.Username
	a.Printf("The copy runs in %[1]s: %[2]s.\n"+
		"It listens on a Unix socket only, archives nothing, and runs no subscriptions or background jobs.\n"+
		"Connect:\n  %[3]s/psql %[4]s -d postgres\nFetch a table:\n  %[3]s/pg_dump %[4]s -d DATABASE -t TABLE -f TABLE.sql\n"+
		"Stop and delete the copy:\n  %[6]s%[3]s/pg_ctl stop -D %[5]s && rm -r %[1]s\n", o.Dir, result, s.BinDir, login, s.DataDir, asOwner)
	for note := range strings.Lines(s.Notes) {
		a.Printf("Note: %s.\n", strings.TrimSpace(note))
	}
	backup.PrintWarning(a, s.Result)
	if s.Gap != "" {
		a.Printf("The copy lacks the latest transactions: %s.\n", s.Gap)
	}
	return nil
}

// besideMember checks that this host has a member of the cluster, and becomes the user who can restore beside it.
func besideMember(a *session.App, args []string, dir string) (*config.Config, error) {
	c, err := a.Load()
	switch {
	case err != nil:
		return nil, err
	case c.Postgres.DataDir == "":
		return nil, session.Fail("--into needs the configuration of a member on this host, with postgresql.data_dir: give its file by -c")
	case len(args) > 0 && args[0] != c.Scope:
		return nil, session.Fail("The configuration is that of cluster %s, not %s: give the file of one of its members by -c", c.Scope, args[0])
	}
	if err := backup.BecomeOwner(c.Postgres.DataDir, dir); err != nil {
		return nil, err
	}
	if errors.Is(unix.Access(restore.NearestExisting(dir), unix.W_OK), os.ErrPermission) {
		return nil, session.Fail("Nothing was restored: the copy runs as %s, who cannot write to %s. Choose another place, such as /var/tmp/copy",
			backup.OwnerOf(c.Postgres.DataDir), session.Printable(dir))
	}
	return c, nil
}
