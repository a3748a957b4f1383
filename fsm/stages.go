package fsm

// A phase with several steps has a stage, which says what it waits for. Stages are stored in the journal's snapshots,
// so their values must not change. The empty stage means that no such work is under way.

// DemoteStage is the progress of a demotion.
type DemoteStage string

const (
	demoteStop    DemoteStage = "stop"    // PostgreSQL is being stopped
	demoteAsk     DemoteStage = "ask"     // a candidate is asked whether it has all WAL
	demoteMove    DemoteStage = "move"    // the leader key is moved to its lease
	demoteVerify  DemoteStage = "verify"  // the outcome is unknown: the store is read
	demoteRelease DemoteStage = "release" // the leader key is deleted
	demotePublish DemoteStage = "word"    // the key was gone: the final LSN is published anyway
	demoteDone    DemoteStage = "done"
)

// BootStage is how far the creation of a cluster is.
type BootStage string

const (
	bootClaim   BootStage = "claim"   // the right to create it
	bootInitdb  BootStage = "initdb"  // the data directory
	bootAcquire BootStage = "acquire" // the leader key, and the dynamic configuration before it
	bootStart   BootStage = "start"   // PostgreSQL, writable
	bootRoles   BootStage = "roles"   // its users
	bootRecord  BootStage = "record"  // the system identifier in the store
	bootDone    BootStage = "done"
)

// words names the stage in an error. A bootstrap method or a restore may have run in the place of initdb.
func (s BootStage) words() string {
	if s == bootInitdb {
		return "creating the data directory"
	}
	return string(s)
}

// next is the stage after the one that has just succeeded.
func (s BootStage) next() BootStage {
	switch s {
	case bootInitdb:
		return bootAcquire
	case bootStart:
		return bootRoles
	case bootRoles:
		return bootRecord
	case bootRecord:
		return bootDone
	default:
		return ""
	}
}

// RaceStage is how far a race is.
type RaceStage string

const (
	raceDetach  RaceStage = "detach"  // leave the old upstream, before the peers are asked
	raceCompare RaceStage = "judge"   // waiting for the answers
	raceWait    RaceStage = "wait"    // until the next round
	raceAcquire RaceStage = "acquire" // the leader key
)

// RejoinStage is the current step in getting back onto the leader's timeline history.
type RejoinStage string

const (
	rejoinCompare RejoinStage = "judge"  // the histories are compared
	rejoinStop    RejoinStage = "stop"   // PostgreSQL is stopped first
	rejoinRewind  RejoinStage = "rewind" // pg_rewind
	rejoinClone   RejoinStage = "clone"  // a new copy
	rejoinCloned  RejoinStage = "cloned" // it is there, and not started yet
	rejoinStart   RejoinStage = "start"  // as a standby of the leader
	// rejoinStartAlone starts a standby without an upstream, because there is no leader to compare with.
	rejoinStartAlone RejoinStage = "start-alone"
)

// RestartStage is how far an operator's restart is.
type RestartStage string

const (
	restartStop       RestartStage = "stop"
	restartStopFailed RestartStage = "stop-failed"
	restartStart      RestartStage = "start"
	restartStarted    RestartStage = "started"
)
