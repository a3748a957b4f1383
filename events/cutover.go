package events

import (
	"fmt"
	"time"
)

// The ways in which pg_upgrade transfers the relation files to the new data directory.
const (
	TransferClone = "clone"
	TransferCopy  = "copy"
	TransferLink  = "link"
)

// UpgradeOptions describe a major upgrade.
type UpgradeOptions struct {
	// BinDir has the new version's binaries.
	BinDir string `json:"bin_dir"`
	// Transfer may be empty for a check, which chooses.
	Transfer string `json:"transfer,omitempty"`
	// Jobs is the number of processes; 0: one for each processor.
	Jobs int `json:"jobs,omitempty"`
	// DropSlots allows the upgrade to drop logical slots.
	DropSlots bool `json:"drop_slots,omitempty"`
	// InitDB are those of the check's Findings.
	InitDB []string `json:"initdb,omitempty"`
	// Held is as for a restore.
	Held bool `json:"-"`
}

// TargetTimeLayout is the form of a time in RestoreOptions.
const TargetTimeLayout = "2006-01-02 15:04:05.999999-07"

// BeforeXID is the value of RestoreOptions.By that stops just before a transaction commits.
const BeforeXID = "before-xid"

// ResultWarning separates the description of a restore's result from a warning about it. The record stores them as one text.
const ResultWarning = "; warning: "

// RestoreOptions describe the restore of a whole cluster.
type RestoreOptions struct {
	// Method names a configured one; empty: the first. Args are added to its command.
	Method string   `json:"method,omitempty"`
	Args   []string `json:"args,omitempty"`
	// By is time, name, lsn, xid or BeforeXID, and Target is that; empty: the end of the archive.
	By     string `json:"by,omitempty"`
	Target string `json:"target,omitempty"`
	// Timeline is recovery_target_timeline; empty: the method's, or that which the cluster's history gives.
	Timeline string `json:"timeline,omitempty"`
	// Detach keeps the subscriptions of a bootstrapped copy from the original's slots.
	Detach bool `json:"-"`
	// Held is set if applications stay out of the result until the operator lets them in.
	Held bool `json:"-"`
	// Bytes and End are the size of the old data and the end of its WAL, by which progress is estimated; 0: not known.
	Bytes int64 `json:"-"`
	End   LSN   `json:"-"`
	// System is the old data's system identifier.
	System SystemID `json:"-"`
	// OldData is the directory that the old data was moved to; empty: it is in the data directory. OldTimeline is the
	// timeline of the primary that was stopped for the restore; 0: none was running.
	OldData     string   `json:"-"`
	OldTimeline Timeline `json:"-"`
}

// Findings are what a member has found before an upgrade or a restore.
type Findings struct {
	// Problems forbid it; Notes are what the operator should know.
	Problems []string `json:"problems,omitempty"`
	Notes    []string `json:"notes,omitempty"`
	// Tight are those of the Problems that say that there is no room for the data twice.
	Tight []string `json:"tight,omitempty"`
	Bytes int64    `json:"bytes,omitempty"`
	// From and To are an upgrade's major versions. BinDir has the binaries of From.
	From   int    `json:"from,omitempty"`
	To     int    `json:"to,omitempty"`
	BinDir string `json:"bin_dir,omitempty"`
	// Way is an upgrade's transfer, or a restore's method.
	Way string `json:"way,omitempty"`
	// InitDB are the initdb options that make the new data directory match the old one.
	InitDB []string `json:"initdb,omitempty"`
	// NeedsHold is set if the operator has to prepare the archive before an upgraded cluster opens.
	NeedsHold bool `json:"needs_hold,omitempty"`
	// Slots are the physical ones, which the new data won't have.
	Slots []string `json:"slots,omitempty"`
	// Estimate is set by an upgrade's primary, unless that could not measure.
	Estimate UpgradeEstimate `json:"estimate,omitzero"`
}

// UpgradeEstimate is how long the primary is expected to be down for an upgrade.
type UpgradeEstimate struct {
	Databases    int `json:"databases"`
	Relations    int `json:"relations"`
	LargeObjects int `json:"large_objects,omitempty"`
	// Base is the time to stop, to create the new cluster, and to start. Schema is that to dump and restore the objects
	// above, and Files that to transfer and sync their files.
	Base   time.Duration `json:"base"`
	Schema time.Duration `json:"schema"`
	Files  time.Duration `json:"files"`
	// Copy is the time to write all data once on this disk, which a standby needs at least for a new copy.
	Copy time.Duration `json:"copy"`
}

// Total is the expected outage.
func (e UpgradeEstimate) Total() time.Duration { return e.Base + e.Schema + e.Files }

// Refuse adds a problem.
func (f *Findings) Refuse(format string, args ...any) {
	f.Problems = append(f.Problems, fmt.Sprintf(format, args...))
}

// Note adds a note.
func (f *Findings) Note(format string, args ...any) {
	f.Notes = append(f.Notes, fmt.Sprintf(format, args...))
}

// ArchiveState says whether the archive accepts the WAL of the data that runs after a major upgrade, or its rollback.
type ArchiveState string

// The states.
const (
	ArchiveOff    ArchiveState = "off"    // no WAL is archived
	ArchiveManual ArchiveState = "manual" // the operator has to prepare it
	ArchiveReady  ArchiveState = "ready"
)
