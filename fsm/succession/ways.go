package succession

// Way is how a member comes to lead, or goes on leading. All of them pass the table in eligible.go (S61).
type Way uint8

// The ways. They are bits, so that a row can spare several for one reason.
const (
	// Racing is a standby that takes the leader lock, in a race or a takeover.
	Racing Way = 1 << iota
	// Named is a standby that the lock names, as after a hand-over.
	Named
	// Restarting is the leader's primary, started again in place.
	Restarting
	// Adopting is a primary that the agent finds running.
	Adopting
	// Keeping is a leader that takes back a lock that has vanished, as in failsafe mode.
	Keeping
	// Creating is the first leader of a new cluster.
	Creating

	everyWay = Racing | Named | Restarting | Adopting | Keeping | Creating
)

// Verdict is what becomes of a member that wants to lead.
type Verdict uint8

// The verdicts.
const (
	Admit Verdict = iota
	// Wait leaves PostgreSQL and the lock as they are, until the obstacle is gone.
	Wait
	// Refuse keeps the server from being a primary.
	Refuse
	// Release has the member give up a lock that it has not used.
	Release
)

// bar is the content of a row in that table.
type bar struct {
	verdict Verdict
	spares  spared
	applies func(*Candidate) (bool, string)
}

// spared has the ways to which a row doesn't apply, each with the reason.
type spared map[Way]string

func (s spared) has(way Way) bool {
	for ways := range s {
		if ways&way != 0 {
			return true
		}
	}
	return false
}

const noCommitsYet = "a new cluster has no acknowledged commits"

// These reasons are shared by several rows.
var (
	foundLocksOnly = spared{
		Racing | Creating:  "it takes a lock that is free",
		Adopting | Keeping: "a primary that has run all along is the latest leader, and any other must pass the rows on its data",
	}
	choiceOfSuccessor = spared{
		Named:                           "the last leader has checked it, and has stopped since",
		Restarting | Adopting | Keeping: "it chooses among successors, and is no reason to stop a primary",
		Creating:                        "it was checked before the claim to create the cluster",
	}
	foundPrimariesOnly = spared{
		Racing:               "the race compares positions and timelines",
		Named:                "the last leader has checked that it has all WAL",
		Restarting | Keeping: "no other member has led since it did, and a crash may lose WAL that was published but not flushed",
		Creating:             noCommitsYet,
	}
	promisedPrimary = spared{
		Creating:           "no primary exists that could have a promise",
		Named | Restarting: "the leader that had the promise has handed over, or it is that leader",
		Keeping:            "any promise was given to it",
	}
	timeToRace      = spared{everyWay &^ Racing: "the wait is for a primary that may still run, and this is that one or its chosen successor"}
	needsOfARace    = spared{everyWay &^ Racing: "the lease deadline decides that for a leader, and the guarded write for the others"}
	positionInARace = spared{everyWay &^ Racing: "only a race compares the position of a standby"}
)

// MayLead returns the verdict of the first row that applies to the way, and its reason.
func (c *Candidate) MayLead(way Way) (Verdict, string) {
	r, why := c.firstBar(way)
	return r.check.verdict, why
}

// firstBar returns the zero row, which admits, if none applies.
func (c *Candidate) firstBar(way Way) (waitRow[bar], string) {
	for _, r := range bars {
		if r.check.spares.has(way) {
			continue
		}
		if applies, why := r.check.applies(c); applies {
			return r, why
		}
	}
	return waitRow[bar]{}, ""
}
