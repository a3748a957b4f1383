package install

import (
	"context"
	"fmt"
	"strings"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/ctl/setup/render"
)

// start starts or reloads the unit, and waits for the result.
func (j *join) start(ctx context.Context) error {
	hadData, addsBackups := j.hasData(), j.addsBackups()
	if err := systemctl(ctx, "daemon-reload"); err != nil {
		return fmt.Errorf("reload systemd: %w", err)
	}
	if err := systemctl(ctx, "enable", j.unit()); err != nil {
		return fmt.Errorf("enable %s: %w", j.unit(), err)
	}
	// A reload is repeated even if no file has changed, because an earlier run may have been killed before it. Some
	// settings need a restart, which is harmless without PostgreSQL.
	verbs := []string{"start", "reload"}
	if j.verdictOn(j.configFile()) == due && !hadData {
		verbs = []string{"restart"}
	} else if !j.IsMember() && !j.running(ctx) {
		verbs = []string{"start"} // a signal would end a witness that has only just started
	}
	for _, verb := range verbs {
		if err := systemctl(ctx, verb, j.unit()); err != nil {
			return j.withLog(ctx, fmt.Errorf("%s %s: %w", verb, j.unit(), err))
		}
	}
	backups := j.IsMember() && j.Cluster.Backups.To != ""
	if backups {
		if err := j.startBackups(ctx, !addsBackups); err != nil {
			return err
		}
	}
	c, err := config.Load(j.configFile(), nil)
	if err != nil {
		return err
	}
	if j.IsMember() {
		if err := j.awaitCertificate(ctx, c); err != nil {
			return err
		}
	}
	ready, err := j.await(ctx, c)
	switch {
	case err != nil || !ready:
		return err
	case addsBackups:
		j.app.Errorf("Warning: WAL is archived only after a restart. When all members have joined, run `regent restart %s --rolling`, "+
			"and then `systemctl start regent-backup` on the primary's host.\n", j.Cluster.Name)
	case j.Restore || j.facts.Restore && !hadData:
		return j.checkRestored()
	case backups && !hadData && j.repository.backups == 0:
		return j.awaitFirstBackup(ctx)
	case hadData && j.verdictOn(render.MemberFile) == due:
		j.app.Println("If a change needs a restart of PostgreSQL, `regent list` shows that.")
	}
	return nil
}

// withLog adds the unit's latest output to an error.
func (j *join) withLog(ctx context.Context, err error) error {
	log, _ := run(ctx, nil, "journalctl", "--no-pager", "--output", "cat", "--lines", "12", "--unit", j.unit()) // the error stands without it
	return fmt.Errorf("%w\nThe end of `journalctl -u %s`:\n%s\nThe files are installed. Fix the cause, and repeat the command",
		err, j.unit(), strings.TrimSpace(log))
}
