package config

import (
	"strings"
	"time"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// Backup is the section regent.backup. Without that section it is zero.
type Backup struct {
	// Command is for a shell. It is empty if another host makes the backups.
	Command string
	// MaxAge is how old the last good backup may be.
	MaxAge time.Duration
}

const backupSection = "regent.backup"

func backupKeys() []key {
	return []key{
		{path: backupSection, typ: tSection, doc: "[Backups](../backup.md). With this section, a failed or missing backup is a problem " +
			"of the cluster. It is read only from the member's own file."},
		{path: "regent.backup.command", typ: tString, doc: "What [`regent backup`](cli.md#regent-backup) runs on the primary's host, " +
			"as PostgreSQL's user, in a shell with `-e -o pipefail`. Exit code 0 means that the backup is good. " +
			"The variable `REGENT_FIRST_BACKUP` is `yes` until the first good backup, and otherwise empty. It is `yes` again after a " +
			"major upgrade, or a change of `REGENT_BACKUP_REPOSITORY`."},
		{path: "regent.backup.max_age", typ: tSeconds, def: "26h", limits: between(1, 366*24*3600),
			doc: "The longest acceptable time since the end of the last good backup, such as `26h` or `8d`."},
	}
}

func decodeBackup(root *yamltree.Node) Backup {
	t := root.At(backupSection)
	if t.IsNull() {
		return Backup{}
	}
	r := reader{localIndex, t, backupSection}
	return Backup{Command: strings.TrimSpace(r.text("command")), MaxAge: r.seconds("max_age")}
}
