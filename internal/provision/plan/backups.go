package plan

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"slices"
)

// newRepository reports whether the plan has got its backups with this request.
func (r Result) newRepository() bool {
	return r.Cluster.Backups.To != "" && (r.Before == nil || r.Before.Backups.To == "")
}

// completeBackups gives a new repository the default schedule and compression, and an encrypted one its key. A key is never replaced or
// dropped, because backups may depend on it. A repository that is shared with the first cluster has that one's.
func completeBackups(out *Result, f *first, stored *Secrets) {
	b, was := &out.Cluster.Backups, out.Before
	if f != nil && f.sharesRepository(out.Cluster) {
		return
	}
	if out.newRepository() {
		b.FullOn, b.FastCompression = cmp.Or(b.FullOn, DefaultFullOn), true
	}
	b.FastCompression = b.FastCompression || b.To != "" && was != nil && was.Backups.To != b.To
	hadKey := was != nil && was.Backups.Encrypted && was.Backups.To == b.To
	if b.Encrypted && stored.BackupKey == "" && !hadKey {
		stored.BackupKey, out.NewBackupKey = rand.Text()+rand.Text(), true
	}
}

// checkSharedBackups keeps a promoted cluster from deleting, or failing to read, the backups of the first.
func (f *first) checkSharedBackups(c Cluster) error {
	ours, theirs := c.Backups, f.cluster.Backups
	if f.sharesRepository(c) && (ours.FullOn != theirs.FullOn || ours.Encrypted != theirs.Encrypted) {
		return fmt.Errorf("the clusters share their backups, so this one needs the options of %s: --full-on=%s --encrypt-backups=%t",
			f.cluster.Name, theirs.FullOn, theirs.Encrypted)
	}
	return nil
}

func (r Result) backupCautions() (all []string) {
	c, b := r.Cluster, r.Cluster.Backups
	if r.NewBackupKey {
		all = append(all, "WITHOUT THEIR KEY, THE BACKUPS ARE LOST. Nobody can recover it. It is backup_key in secrets.yml: "+
			"keep a copy away from the members and from the backups.")
	}
	if b.VerifyIn != "" && len(c.Members()) == 1 {
		all = append(all, "only a standby verifies the backups by itself. With one member, run `regent backup --verify` there.")
	}
	if r.Before == nil || r.newRepository() {
		return all
	}
	was := r.Before.Backups
	if was.To == b.To && was.Encrypted != b.Encrypted {
		all = append(all, "the encryption of a repository cannot be changed. If the cluster exists, also give a new --backups.")
	}
	ownTimer := func(h Host) bool { return c.SettingsOf(h).Timer.Has("OnCalendar") }
	if was.FullOn == "" && c.KeepsByTime() && slices.ContainsFunc(c.Members(), ownTimer) {
		all = append(all, "backups are now kept for the last 7 days, and no longer the last 7 full ones. "+
			"To keep more, set pgbackrest.repo1-retention-full in cluster.yml before you apply this.")
	}
	kept := c.PgBackRest.Get("repo1-retention-full")
	if was.FullOn != b.FullOn && kept != "" && !c.PgBackRest.Has("repo1-retention-full-type") {
		all = append(all, "pgbackrest.repo1-retention-full keeps "+kept+" full backups with all WAL since, which is now another length of time. "+
			"To count days, add `repo1-retention-full-type: time`.")
	}
	return all
}
