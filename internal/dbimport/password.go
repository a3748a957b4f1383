package dbimport

import (
	"context"
	"encoding/base64"
	"strings"

	"github.com/pgregent/regent/internal/health"
)

// passwordFile is for the subscription, whose own parameters get into the WAL.
const passwordFile = health.ImportPassword

// unlogged keeps a session's statements out of the log, pg_stat_activity, pg_stat_statements and pgAudit.
const unlogged = `SELECT set_config(name, value, false) FROM (VALUES ('log_statement', 'none'), ('log_min_error_statement', 'panic'),
	('log_min_messages', 'panic'), ('log_min_duration_statement', '-1'), ('log_min_duration_sample', '-1'), ('track_activities', 'off'),
	('log_transaction_sample_rate', '0'), ('pg_stat_statements.track', 'none'), ('pgaudit.log', 'none')) AS quiet (name, value)
	WHERE current_setting(name, true) IS NOT NULL`

func (j *job) placePassword(ctx context.Context) error {
	line := "*:*:*:*:" + strings.NewReplacer(`\`, `\\`, ":", `\:`).Replace(j.from.password) + "\n"
	return j.onEachMember(ctx, "SELECT '"+base64.StdEncoding.EncodeToString([]byte(line))+"'",
		"umask 077 && base64 -d > "+passwordFile+".new && mv "+passwordFile+".new "+passwordFile,
		"%s lacks the source's password. If it becomes the primary, replication stalls until you run the command again: %v")
}

func (j *job) removePassword(ctx context.Context) error {
	if j.rec == nil || j.Dump && !j.rec.Subscribed {
		return nil
	}
	return j.onEachMember(ctx, "SELECT WHERE false", "rm -f "+passwordFile,
		"%s still has the source's password, until its agent finds that the import has ended: %v")
}

// onEachMember pipes the result of a query into a shell command. A failure is only a warning, except on the primary.
func (j *job) onEachMember(ctx context.Context, query, command, warning string) error {
	for _, m := range j.cluster.All {
		c, err := j.dialMember(ctx, m, j.adminDatabase())
		if err == nil {
			err = steps(ctx, c.step(unlogged), c.step("COPY ("+query+") TO PROGRAM "+literal(command)))
			c.close()
		}
		if err != nil && m.Name == j.primary.Name {
			return err
		} else if err != nil {
			j.warn(warning, m.Name, err)
		}
	}
	return nil
}
