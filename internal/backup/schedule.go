package backup

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/pgregent/regent/internal/base/routines"
)

// These are the pauses of --schedule.
const (
	// startPoll applies while the cluster doesn't run. It is short, because WAL may not be archived before the first backup.
	startPoll = 3 * time.Second
	duePoll   = 20 * time.Second
	// After a failure the pause doubles, from duePoll up to longestRetry.
	longestRetry = time.Hour
	// lookEvery is that of regent-backup-overdue.timer.
	lookEvery = time.Hour
)

// ParseSchedule reads the five fields of a crontab's line, in UTC.
func ParseSchedule(text string) (cron.Schedule, error) {
	if len(strings.Fields(text)) != 5 {
		return nil, errors.New("it needs five fields: minute, hour, day of month, month and day of week")
	}
	s, err := cron.ParseStandard("TZ=UTC " + text)
	if err == nil && s.Next(time.Now()).IsZero() {
		err = errors.New("that day never comes")
	}
	return s, err
}

// keepSchedule makes the backups that are due, until ctx ends. It goes by the record and not by a timer, so that a new
// primary makes up for a backup that a failover has prevented.
func (j *job) keepSchedule(ctx context.Context) {
	for pause, retry, said := time.Duration(0), duePoll, ""; routines.Wait(ctx, pause) == nil; {
		status, primary, due, err := j.scheduled(ctx)
		pause = duePoll
		if err != nil {
			status, pause = "Waiting for the cluster: "+j.scrubbed(err.Error()), startPoll
		}
		if status != said && ctx.Err() == nil {
			j.app.Println(status)
		}
		said = status
		if !due {
			if primary && time.Since(j.looked) > lookEvery {
				j.lookIntoRepository(ctx, nil)
			}
			continue
		}
		if err := j.backUp(ctx); err != nil {
			pause, retry = retry, min(2*retry, longestRetry)
			j.app.Errorf("%v\nThe next attempt is in %s.\n", err, pause)
		} else {
			retry = duePoll
		}
	}
}

// scheduled reports whether this member owes a backup now.
func (j *job) scheduled(ctx context.Context) (status string, primary, due bool, err error) {
	c, standby, err := j.clusterRuns(ctx)
	if err != nil || standby {
		j.found = time.Time{} // another member may make the next one
		return "This member is a standby. Backups are made on the primary.", false, false, err
	}
	last := j.lastGood(c)
	switch enough, err := j.suffices(ctx, last, c); {
	case err != nil: // backUp asks again, and reports it
		return "A backup may be due.", true, true, nil
	case enough:
		return "The next backup is due at " + j.Schedule.Next(last.Ended).UTC().Format("2006-01-02 15:04 UTC."), true, false, nil
	}
	return "A backup is due.", true, true, nil
}
