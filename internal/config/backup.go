package config

import (
	"path/filepath"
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
	// FullOn has the days of the full backups. Without any, every backup is asked to be full.
	FullOn Days
	// VerifyIn is the directory for verifications, or empty if none are expected. VerifyOn has their days.
	VerifyIn string
	VerifyOn Days
}

// verifySlack leaves a verification the rest of its day, and a second try on the next.
const verifySlack = 48 * time.Hour

// VerifyMaxAge is how old the last good verification may be, or 0 if none are expected.
func (b Backup) VerifyMaxAge() time.Duration {
	if b.VerifyIn == "" {
		return 0
	}
	return b.VerifyOn.LongestInterval() + verifySlack
}

// DefaultVerifyOn follows the usual day of the full backup, which may take all of its day.
const DefaultVerifyOn = "Mon"

const backupSection = "regent.backup"

func backupKeys() []key {
	return []key{
		{path: backupSection, typ: tSection, doc: "[Backups](../backup.md). With this section, a failed or missing backup is a problem " +
			"of the cluster. It is read only from the member's own file."},
		{path: "regent.backup.command", typ: tString, doc: "What [`regent backup`](cli.md#regent-backup) runs on the primary's host, " +
			"as PostgreSQL's user, in a shell with `-e -o pipefail`. Exit code 0 means that the backup is good. " +
			"The variable `REGENT_FIRST_BACKUP` is `yes` until the first good backup, and otherwise empty. It is `yes` again after a " +
			"major upgrade, or a change of `REGENT_BACKUP_REPOSITORY`. The variable `REGENT_BACKUP_TYPE` is `full` or `diff`."},
		{path: "regent.backup.max_age", typ: tSeconds, def: "26h", limits: between(1, 366*24*3600),
			doc: "The longest acceptable time since the end of the last good backup, such as `26h` or `8d`."},
		{path: "regent.backup.full_on", typ: tString, doc: "The days of the [full backups](../backup.md#schedule-and-retention), " +
			"such as `Sun` or `Wed,Sun`, days of the month from 1 to 28, or `daily`. On other days `REGENT_BACKUP_TYPE` is `diff`. " +
			"That needs pgBackRest as the method that restores."},
		{path: "regent.backup.verify_in", typ: tPath, doc: "The directory in which a standby " +
			"[verifies the backups](../backup.md#verification). " +
			"With it, a failed or overdue verification is a problem of the cluster. Also enable `regent-backup-verify.timer`."},
		{path: "regent.backup.verify_on", typ: tString, def: DefaultVerifyOn, doc: "The days of the verifications, written as for `full_on`."},
	}
}

func decodeBackup(root *yamltree.Node) Backup {
	t := root.At(backupSection)
	if t.IsNull() {
		return Backup{}
	}
	r := reader{localIndex, t, backupSection}
	b := Backup{Command: strings.TrimSpace(r.text("command")), MaxAge: r.seconds("max_age"), VerifyIn: r.text("verify_in")}
	b.FullOn, _ = ParseDays(r.text("full_on")) // the validation reports it
	if b.VerifyOn, _ = ParseDays(r.text("verify_on")); b.VerifyOn.IsZero() {
		b.VerifyOn, _ = ParseDays(DefaultVerifyOn)
	}
	return b
}

// backup only warns, because the agent must start with a mistake in its backups.
func (v *validator) backup() {
	b, r := v.c.Regent.Backup, reader{localIndex, v.root.At(backupSection), backupSection}
	for _, days := range [][2]string{{"full_on", "every backup is full"}, {"verify_on", DefaultVerifyOn + " applies"}} {
		if _, err := ParseDays(r.text(days[0])); err != nil && r.text(days[0]) != "" {
			v.add(Warning, backupSection+"."+days[0], err.Error(), "until then, "+days[1])
		}
	}
	if !b.FullOn.IsZero() && !strings.Contains(b.Command, "REGENT_BACKUP_TYPE") && strings.Contains(b.Command, "--type") {
		v.add(Warning, backupSection+".full_on", "has no effect, because the command sets the type", `write --type="$REGENT_BACKUP_TYPE" there`)
	}
	if b.VerifyIn != "" && !filepath.IsAbs(b.VerifyIn) {
		v.add(Warning, backupSection+".verify_in", "is no absolute path, so every verification fails", "begin it with /")
	}
}
