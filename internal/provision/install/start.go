package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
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
	begun, apply := time.Now(), j.applyFiles
	if j.facts.Creates && !hadData {
		apply = j.startRestore
	}
	if err := apply(ctx); err != nil {
		return j.failed(ctx, begun, err)
	}
	withBackups := j.IsMember() && j.Cluster.Backups.To != ""
	if withBackups && !j.facts.Creates {
		if err := j.startBackups(ctx, !addsBackups); err != nil {
			return err
		}
	}
	c, err := config.Load(j.configFile(), nil) // applyFiles has refused a foreign link
	if err != nil {
		return err
	}
	if j.facts.Restore && !j.facts.Creates && !hadData && !j.peers.created {
		j.app.Printf("%s is ready, and waits for %s, which restores the backup.\n", j.For, j.Cluster.Restorer().Name)
		j.waits = true
		return nil
	}
	if j.keeps && j.checkCertificate() != nil {
		j.app.Errorf("Warning: the certificate of %s is not valid. It gets a new one in the next round.\n", j.For)
		return nil
	}
	if j.IsMember() {
		if err := errors.Join(j.awaitCertificate(ctx, c), j.endDistrusted(ctx, c)); err != nil {
			return err
		}
	}
	w := &watch{join: j, config: c, begun: begun, pid: unitProperty(ctx, j.unit(), "MainPID")}
	defer w.close()
	if ready, err := w.await(ctx); err != nil || !ready {
		j.waits = true
		return err
	}
	if j.facts.Creates {
		return j.open(ctx)
	}
	if !hadData {
		err = j.shareByHand(ctx)
	}
	if err := cmp.Or(err, j.checkRules(ctx, c), j.catalogByHand(ctx, c)); err != nil {
		return err
	}
	if hadData && !j.driven && !j.before.Facts.Creates && j.changes(`^postgresql\.`) {
		j.app.Println("If a change needs a restart of PostgreSQL, `regent list` shows that.")
	}
	switch {
	case addsBackups && j.driven: // it names the restart itself
	case addsBackups:
		j.app.Errorf("Warning: WAL is archived only after a restart. When all members have joined, run `regent restart %s --rolling`, "+
			"and then `regent backup` on the primary's host.\n", j.Cluster.Name)
	case withBackups && !j.isMoving() && max(j.verdictOn(plan.MemberFile), j.verdictOn(plan.PgBackRestFile(j.Cluster.Name))) < edited:
		// An older cluster may be large, or may not archive yet. A standby cluster makes no backups.
		cloned := j.Cluster.CloneOf != nil && j.Cluster.Restorer().Name == j.For
		return w.seeBackups(ctx, cloned || !hadData && !j.peers.created && j.Cluster.StandbyOf == nil)
	}
	return nil
}

// applyFiles makes the unit run with the files. A reload is enough for certificates. But an agent refuses a whole reload
// if a setting needs its restart, and systemd doesn't tell. So a changed configuration gets that restart.
func (j *join) applyFiles(ctx context.Context) error {
	hadData := j.hasData()
	text, err := nolink.Read(j.configFile())
	if err != nil {
		return err
	}
	changed, running := checksum(text) != j.record.Host.Applied, j.running(ctx)
	switch {
	case changed && !hadData:
		err = systemctl(ctx, "restart", j.unit())
	case !running:
		if err = systemctl(ctx, "start", j.unit()); err != nil && changed { // it may have waited for a start with the former file
			err = systemctl(ctx, "start", j.unit())
		}
	case changed:
		err = whenIdle(ctx, func() error {
			_, err := run(ctx, nil, "regent", "upgrade", j.configFile()) // PostgreSQL keeps running
			return err
		})
	}
	// Also a new agent is reloaded, because it may have found a running server. A signal would end a new witness.
	if err == nil && (hadData || running && !changed) {
		err = systemctl(ctx, "reload", j.unit())
	}
	if err != nil {
		return fmt.Errorf("apply %s: %w", j.configFile(), err)
	}
	j.record.Host.Applied = checksum(text)
	return j.record.save(j.host)
}

// whenIdle repeats a request that the agent has put off, as it does while it starts PostgreSQL.
func whenIdle(ctx context.Context, request func() error) error {
	for begun := time.Now(); ; {
		err := request()
		if err == nil || !strings.Contains(err.Error(), "not now: ") || time.Since(begun) > troubleWait || !routines.Pause(ctx, time.Second) {
			return err
		}
	}
}

// withLog adds the unit's latest output to an error.
func (j *join) withLog(ctx context.Context, err error) error {
	log, _ := run(ctx, nil, "journalctl", "--no-pager", "--output", "cat", "--lines", "12", "--unit", j.unit()) // the error stands without it
	return fmt.Errorf("%w\nThe end of `journalctl -u %s`:\n%s\nThe files are installed. Fix the cause, and repeat the command",
		err, j.unit(), strings.TrimSpace(log))
}
