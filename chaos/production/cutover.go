package production

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// What tests of major upgrades and restores need of the profile.

func (p *Profile) applicationDSN() string {
	if p.Role == "" {
		return p.cluster.DSN()
	}
	return strings.Replace(p.cluster.DSN(), "//postgres:", "//"+p.Role+":", 1)
}

// RestoreMethod is the part of the section postgresql that makes members from the backup, as the manual has it.
func (p *Profile) RestoreMethod() string {
	return fmt.Sprintf(
		"create_replica_methods: [pgbackrest, basebackup]\npgbackrest:\n  command: %s --config=%s --stanza=demo --delta restore\n"+
			"  keep_data: true\n  no_params: true\n", p.archive.program, p.archive.config())
}

// Archived lists the archive's segments and history files, sorted.
func (p *Profile) Archived() ([]string, error) {
	files, err := p.archive.files()
	return slices.Sorted(maps.Keys(files)), err
}

// SlotsLost records that the operator has dropped the logical slots in this row. The subscriber may then differ, if an
// alarm says so.
func (p *Profile) SlotsLost() { p.row.faulted = true }

// Upgraded does what an operator does after a major upgrade to the binaries in pgBin: stanza-upgrade, and a new backup.
func (p *Profile) Upgraded(ctx context.Context, pgBin string) error {
	p.pgBin.Store(&pgBin)
	if err := p.slow(false); err != nil {
		return err
	}
	return p.steps(ctx, step{"upgrade the stanza", func(ctx context.Context) error { return p.backRest(ctx, "stanza-upgrade") }},
		step{"take a backup", p.backup})
}
