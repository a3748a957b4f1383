package cutover

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// Kind of a change; the words are the commands' names.
type Kind string

// The kinds.
const (
	Upgrade Kind = "pg-upgrade"
	Restore Kind = "restore"
)

// Phase of a change.
type Phase string

// The phases, in their order.
const (
	Stopping Phase = "stopping" // the members leave, the leader last
	Building Phase = "building" // one member makes the new data
	Starting Phase = "starting" // only that member takes part, until it leads
	Serving  Phase = "serving"  // all take part, and retain the other data
	Finished Phase = "finished" // the retained data may be deleted
)

// Closed is the value of the initialize key from the stop until the cluster is opened. It is no real system identifier.
// A Patroni knows of no record, so if one returns meanwhile, this makes it exit instead of taking
// the free leader key.
const Closed events.SystemID = "1000000000000000000"

// Format marks a record that has Options. A stored record without the mark has none.
const Format = 2

// ArchiveFormat marks the report of an agent that prepares the archive after an upgrade. If a stored report has a lower
// format, the operator has done that.
const ArchiveFormat = 4

// PreparedFormat marks the report of an agent that does so when it first leads, even after another member: it may have a stanza of
// its own.
const PreparedFormat = 5

// Generation is one version of the cluster's data, between two upgrades or restores. The first one has no ID.
type Generation struct {
	ID     string          `json:"id,omitempty"`
	System events.SystemID `json:"system,omitempty"`
	// Major is PostgreSQL's major version, and BinDir has its binaries. Both are empty before the first upgrade.
	Major  int    `json:"major,omitempty"`
	BinDir string `json:"bin_dir,omitempty"`
}

// Record is the key's value.
type Record struct {
	// Serial grows with each decision, and not with what members report.
	Serial     int64      `json:"serial,omitempty"`
	Generation Generation `json:"generation"`
	// Proposed is a change that members only check and prepare so far.
	Proposed *Change `json:"proposed,omitempty"`
	// Change is the one under way, or the last.
	Change Change `json:"change,omitzero"`
}

// Change leads from one generation to another, and perhaps back.
type Change struct {
	Kind    Kind                  `json:"kind"`
	Phase   Phase                 `json:"phase,omitempty"`
	From    Generation            `json:"from"`
	To      Generation            `json:"to"`
	Upgrade events.UpgradeOptions `json:"upgrade,omitzero"`
	Restore events.RestoreOptions `json:"restore,omitzero"`
	Options

	// Members take part in the change. Any other member follows when it returns.
	Members []events.NodeName `json:"members"`
	// Absent are the Members that were down when the change was reverted.
	Absent []events.NodeName `json:"absent,omitempty"`
	// Primary builds the data and leads with it. Last is the member that stops last. Former was the primary of the old
	// data. Last and Former may be empty.
	Primary events.NodeName `json:"primary"`
	Last    events.NodeName `json:"last,omitempty"`
	Former  events.NodeName `json:"former,omitempty"`
	// Named is set if the operator has chosen Primary, and so accepts the risk that an unreachable Last still runs.
	Named bool `json:"named,omitempty"`

	// Back is set if the change is being rolled back to From. Failure says why, unless an operator asked for it.
	Back    bool   `json:"back,omitempty"`
	Failure string `json:"failure,omitempty"`
	// Served is set if the new data may have run, or may run despite a Gap. Timeline is the newest that it is known to have had.
	Served   bool            `json:"served,omitempty"`
	Timeline events.Timeline `json:"timeline,omitempty"`
	// Saved are the keys that describe the old data.
	Saved map[string]string `json:"saved,omitempty"`

	// Bytes is the size of the new data, or an estimate until it is built. Result is further text about it for the
	// operator.
	Bytes    int64  `json:"bytes,omitempty"`
	Result   string `json:"result,omitempty"`
	Analyzed bool   `json:"analyzed,omitempty"`
	// Archive is set once the first primary has prepared the WAL archive for the current generation. BacksUp is set if it has then started
	// `regent backup`.
	Archive events.ArchiveState `json:"archive,omitempty"`
	BacksUp bool                `json:"backs_up,omitempty"`
	// OtherArchives are the members whose check has found an archive that the operator must prepare.
	OtherArchives []events.NodeName `json:"other_archives,omitempty"`
	// Gap says why a restore to the end of the archive lacks WAL.
	Gap string `json:"gap,omitempty"`
	// Down and Up are the ends of the outage.
	Down time.Time `json:"down,omitzero"`
	Up   time.Time `json:"up,omitzero"`

	Reports map[events.NodeName]Report `json:"reports,omitempty"`
}

// Options are the parts of a change that a record before Format lacks.
type Options struct {
	Format int `json:"format,omitempty"`
	// Hold is set while the new data is closed to applications. None of its WAL is archived then.
	Hold bool `json:"hold,omitempty"`
	// Reuse is set if standbys build their new data from their own relation files. Fallback is the standby that leaves its
	// old data intact for a revert. It is chosen from Preferred, the standbys that may lead, if possible.
	Reuse     bool              `json:"reuse,omitempty"`
	Fallback  events.NodeName   `json:"fallback,omitempty"`
	Preferred []events.NodeName `json:"preferred,omitempty"`
	// Imminent is set on a proposal when the stop follows as soon as the primary has run a checkpoint.
	Imminent bool `json:"imminent,omitempty"`
	// Control is a checksum of the new data's control file as it was made. While it is unchanged the data has never run.
	Control string `json:"control,omitempty"`
	// Subscriptions is only in stored records. Nothing sets or reads it.
	Subscriptions bool `json:"subscriptions,omitempty"`
}

// Report is what one member says.
type Report struct {
	// Findings are nil until it has checked. Format is that of its agent.
	Findings *events.Findings `json:"findings,omitempty"`
	Format   int              `json:"format,omitempty"`
	// Mirrored is set once the member has made a first copy of its relation files.
	Mirrored bool `json:"mirrored,omitempty"`
	// Checkpointed is set once it has run the checkpoint for an imminent stop.
	Checkpointed bool `json:"checkpointed,omitempty"`
	// Reached is the end of the WAL of this member's old data, or nil until the member has read that.
	Reached *Reach `json:"reached,omitempty"`
	// Stopped is the serial under which it last stopped its server, and Tidied that under which it last checked its
	// retained data.
	Stopped int64 `json:"stopped,omitempty"`
	Tidied  int64 `json:"tidied,omitempty"`
	// Prepared is set once it has prepared its WAL archive for the current generation, as the primary.
	Prepared bool `json:"prepared,omitempty"`
	// Kept are its retained data directories.
	Kept []string `json:"kept,omitempty"`
	// Lacks is set if this member has not retained the old data. That was deleted or reused, or the host is a new one.
	Lacks bool `json:"lacks,omitempty"`
	// Reused is set if its new data was built from its own files. NotReused says why it needs a full copy instead.
	Reused    bool   `json:"reused,omitempty"`
	NotReused string `json:"not_reused,omitempty"`
	// Doing is the current step with its progress. Problem is why a step failed, and Failures how often in a row.
	Doing    string `json:"doing,omitempty"`
	Problem  string `json:"problem,omitempty"`
	Failures int    `json:"failures,omitempty"`
}

// Stuck reports whether a step has failed so often that waiting won't help. The agent keeps trying all the same.
func (r Report) Stuck() bool { return r.Problem != "" && r.Failures >= stuckAfter }

// Reach is the end of a data directory's WAL; zero: it isn't known.
type Reach struct {
	Timeline events.Timeline `json:"timeline,omitempty"`
	End      events.LSN      `json:"end,omitempty"`
}

// Halts reports whether the cluster is out of service for the change, or about to be.
func (c *Change) Halts() bool {
	return c.Phase == Stopping || c.Phase == Building || c.Phase == Starting
}

// Open reports whether the change has to be finished or reverted before another one begins.
func (c *Change) Open() bool { return c.Halts() || c.Phase == Serving && !c.Back }

// Short reports whether a restore has ended at a gap in the archive, and waits for the operator. No server runs meanwhile.
func (c *Change) Short() bool { return c.Phase == Building && c.Gap != "" && !c.Served }

// Held reports whether the new data is running, or starting, for the operator alone.
func (c *Change) Held() bool {
	runs := c.Phase == Starting || c.Phase == Serving
	return c.Hold && !c.Back && runs
}

// OwesArchive reports whether that member, as the primary, has yet to prepare the archive for the current generation. That
// waits for the end of a hold, so that a rollback from there leaves the archive as it was.
func (c *Change) OwesArchive(primary events.NodeName) bool {
	upgraded := c.Kind == Upgrade && c.Served
	inService := !c.Halts() && !c.Held()
	r := c.Reports[primary]
	owes := c.Archive == "" && r.Format >= ArchiveFormat || !r.Prepared && r.Format >= PreparedFormat
	return upgraded && inService && owes
}

// Links reports whether the new data shares its files with the old.
func (c *Change) Links() bool { return c.Upgrade.Transfer == events.TransferLink }

// Spent reports whether the member's old data is unusable, because it shares its files with the new data, and PostgreSQL has run
// on that.
func (c *Change) Spent(name events.NodeName) bool { return c.Served && c.Links() && name == c.Former }

// Whole reports whether the member's old data is known to have all that the former primary wrote.
func (c *Change) Whole(name events.NodeName) bool {
	if name == c.Former {
		return name != "" && !c.Spent(name)
	}
	all, has := c.Reports[c.Former].Reached, c.Reports[name].Reached
	measured := all != nil && has != nil && all.End != 0
	return measured && has.Timeline == all.Timeline && has.End >= all.End
}

// Standbys are the members that don't make the new data.
func (c *Change) Standbys() []events.NodeName {
	return slices.DeleteFunc(slices.Clone(c.Members), func(n events.NodeName) bool { return n == c.Primary })
}

// wholeStandby is the best standby to go back to; empty: none is known to have everything.
func (c *Change) wholeStandby() events.NodeName {
	for _, name := range slices.Concat(c.Preferred, c.Standbys()) {
		if c.Whole(name) {
			return name
		}
	}
	return ""
}

// Races reports whether a revert ends without a leader, because the old data had none. The members then elect one.
func (c *Change) Races() bool { return c.Back && c.Former == "" && !c.Named }

// GivenUp returns the last timeline of a reverted restore, or 0. The old data must continue on a higher timeline,
// because the archive may have this one, and standbys and restores follow the archive's latest.
func (c *Change) GivenUp() events.Timeline {
	mayHaveArchived := c.Served && !c.Hold // held data archives nothing (S52)
	if c.Kind == Restore && c.Back && mayHaveArchived {
		return c.Timeline
	}
	return 0
}

// SlotLoss returns what the consumer of a logical slot loses when the cluster starts on the current generation, if
// anything. A consumer with a position in other WAL gets no error, but is sent nothing until the cluster has passed
// that position.
func (c *Change) SlotLoss(slot string, now time.Time) (loss events.SlotLoss, lost bool) {
	const carried = 17 // the first version whose logical slots pg_upgrade takes along
	loss = events.SlotLoss{Name: slot, At: now.UTC().Format(time.RFC3339), Unsure: true}
	switch {
	case c.Back && c.Served && !c.Hold:
		loss.Why = "it may have read changes that regent " + string(c.Kind) + " --revert has discarded"
	case !c.Back && c.Kind == Restore:
		loss.Why, loss.Unsure = "the cluster was restored from a backup, and the slot re-created", false
	case !c.Back && c.From.Major < carried:
		loss.Why = "the major upgrade has dropped the slot, with any changes that were not read yet"
	}
	return loss, loss.Why != ""
}

// Progress describes the current phase.
func (c *Change) Progress() string {
	data := "new"
	if c.Back {
		data = "old"
	}
	switch {
	case c.Phase == Stopping:
		return "the members stop"
	case c.Short():
		return "the restore has ended at a gap in the archive, and waits for a decision: see `regent restore --resume`"
	case c.Phase == Building:
		return string(c.Primary) + " makes the new data"
	case c.Phase == Starting:
		return string(c.Primary) + " starts with the " + data + " data"
	case c.Held():
		return "the new data is running, closed to applications"
	default:
		return "the " + data + " data is in use"
	}
}

// Tell edits a member's report.
func (c *Change) Tell(name events.NodeName, edit func(*Report)) {
	if c.Reports == nil {
		c.Reports = map[events.NodeName]Report{}
	}
	r := c.Reports[name]
	edit(&r)
	c.Reports[name] = r
}

// Proposal identifies the proposed change; empty: there is none.
func (r *Record) Proposal() string {
	if r.Proposed == nil {
		return ""
	}
	return r.Proposed.To.ID
}
