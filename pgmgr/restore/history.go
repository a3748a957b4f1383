package restore

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A history file says where a timeline forked. It does not say when, nor which timeline the cluster was on until then.
// After a restore both are needed to tell what the cluster held at a given time. So a restore adds them to the reason
// in the file's last line, before the file is archived. PostgreSQL copies that line into the history of every later
// timeline, and so the record survives the loss of all hosts and of the DCS.

// departure is the moment at which a restore, or its revert, took the cluster off a timeline.
type departure struct {
	// left is the timeline that the cluster was on, and entered is the one that began.
	left, entered events.Timeline
	// at is zero if the restore left no record. Then left is only the timeline from which entered forked.
	at time.Time
	// notBefore is a time at which the cluster was still on left, or zero.
	notBefore time.Time
	// aimed is set if the recovery has stopped at a target.
	aimed bool
	// fork is where entered begins, and end is where the WAL of left ends. firstXID and nextXID are the next transaction
	// IDs at those positions. The new timeline uses the values between them again. If end is 0, they are unknown.
	fork, end         events.LSN
	firstXID, nextXID uint32
}

var (
	departureRecord = regexp.MustCompile(`; left timeline (\d+) at ([^,]+)(?:, which ended at (\S+) after using XIDs (\d+) to (\d+))?$`)
	// targetReason matches what PostgreSQL writes if a recovery has stopped at a target. A failover has none.
	targetReason = regexp.MustCompile(`^(before |after |at restore point |reached consistency)`)
)

func (d departure) record() string {
	text := fmt.Sprintf("; left timeline %d at %s", d.left, LogTime(d.at))
	if d.end != 0 {
		text += fmt.Sprintf(", which ended at %s after using XIDs %d to %d", d.end, d.firstXID, d.nextXID-1)
	}
	return text
}

// lastDeparture finds the latest restore in the history of a timeline.
func lastDeparture(tl events.Timeline, l pgdata.Lineage) (departure, bool) {
	for _, line := range slices.Backward(l) {
		d := departure{left: line.Timeline, entered: tl, fork: line.LSN, aimed: targetReason.MatchString(line.Reason)}
		if found := departureRecord.FindStringSubmatch(line.Reason); found != nil && events.Timeline(pgmgr.Atoi(found[1])) < tl {
			d.left, d.at = events.Timeline(pgmgr.Atoi(found[1])), parseLogTime(found[2])
			d.end, _ = events.ParseLSN(found[3]) // it is optional
			first, _ := strconv.ParseUint(found[4], 10, 32)
			last, _ := strconv.ParseUint(found[5], 10, 32)
			d.firstXID, d.nextXID = uint32(first), uint32(last+1)
			return d, true
		}
		if d.aimed {
			d.notBefore = parseLogTime(strings.TrimPrefix(line.Reason, "before "))
			return d, true
		}
		tl = line.Timeline
	}
	return departure{}, false
}

// abandoned reports whether the target, an LSN or a transaction, is among those that the restore has abandoned. known is
// false if the record doesn't tell.
func (d departure) abandoned(o events.RestoreOptions) (abandoned, known bool) {
	if d.end == 0 || o.By == "name" {
		return false, false
	}
	if o.By == "lsn" {
		at, err := events.ParseLSN(o.Target)
		return d.fork < at && at < d.end, err == nil
	}
	xid, err := strconv.ParseUint(o.Target, 10, 64) // PostgreSQL ignores the epoch, and transaction IDs wrap around
	// A transaction that began before the fork may have committed on either side of it.
	return int32(uint32(xid)-d.nextXID) < 0, err == nil && int32(uint32(xid)-d.firstXID) >= 0
}

// recordDeparture adds the record to the history file of the timeline that has just begun.
func recordDeparture(c pgmgr.Config, d departure) error {
	if d.left == 0 || d.left >= d.entered {
		return nil
	}
	path := c.WALPath(pgdata.HistoryFile(d.entered))
	b, err := os.ReadFile(path)
	if err == nil {
		_, err = pgmgr.UpdateFile(c, path, []byte(strings.TrimRight(string(b), "\n")+d.record()+"\n"))
	}
	if err != nil {
		return fmt.Errorf("record the restore in the timeline's history: %w", err)
	}
	return nil
}

// LogTime formats a time as a recovery target.
func LogTime(t time.Time) string { return t.UTC().Format(events.TargetTimeLayout) }

// parseLogTime reads a time as PostgreSQL writes it in its log and in history files. It returns zero for other text.
func parseLogTime(text string) time.Time {
	t, err := time.Parse(events.TargetTimeLayout, text)
	if err != nil {
		t, _ = time.Parse(events.TargetTimeLayout+":00", text)
	}
	return t
}
