package production

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/pgregent/regent/internal/sandbox"
)

// logPart is the part of a member's PostgreSQL log in which every stop was planned.
type logPart struct {
	file     string
	from, to int64
	excused  bool // to is valid
}

func logFromNow(n *sandbox.Node) *logPart {
	l := &logPart{file: filepath.Join(n.RunDir(), "postgresql.log")}
	if n.Program() == sandbox.Patroni {
		l.file = n.LogFile() // PostgreSQL inherits its stderr
	}
	l.from = l.size()
	return l
}

func (l *logPart) size() int64 {
	info, err := os.Stat(l.file)
	if err != nil {
		return 0 // read reports it
	}
	return info.Size()
}

func (l *logPart) end() {
	if !l.excused {
		l.to, l.excused = l.size(), true
	}
}

func (l *logPart) read() (string, error) {
	text, err := os.ReadFile(l.file)
	if err != nil {
		return "", err
	}
	to := int64(len(text))
	if l.excused {
		to = l.to
	}
	if l.from > to || to > int64(len(text)) {
		return "", fmt.Errorf("%s was truncated during the row", l.file)
	}
	return string(text[l.from:to]), nil
}

// readStops counts the clean shutdowns in a log that begins while PostgreSQL runs, and describes the other stops.
//
// It looks at how each postmaster ended, because the next start says too little: it reports an interruption after every
// pg_rewind and base backup, and none after crash recovery in single-user mode. Once the shutdown checkpoint is complete, the
// rest of the server may end in any way.
func readStops(log string) (clean int, unclean []string) {
	var s stop
	var doubtful string // a standby's stop, which its next start may still show to be clean
	for line := range strings.Lines(log) {
		has := func(words string) bool { return strings.Contains(line, words) }
		switch {
		case has("LOG:  starting PostgreSQL"):
			if doubtful != "" {
				unclean, doubtful = append(unclean, doubtful), ""
			}
			if s.clean() {
				clean++
			} else {
				doubtful = s.describe(line)
			}
			s = stop{}
		case doubtful != "" && has("database system was shut down in recovery"):
			clean, doubtful = clean+1, ""
		case has("all server processes terminated; reinitializing"), has("automatic recovery in progress") && doubtful == "":
			unclean = append(unclean, strings.TrimSpace(line))
		case has("received immediate shutdown request"), has("abnormal database system shutdown"):
			s.cutShort = strings.TrimSpace(line)
		case has("checkpoint starting: shutdown"):
			s.checkpointing = true
		case has("checkpoint complete"):
			s.checkpointed = s.checkpointing
		case has("database system is shut down"):
			s.ended = true
		}
	}
	if doubtful != "" {
		unclean = append(unclean, doubtful)
	}
	switch {
	case s.clean():
		clean++
	case s.cutShort != "":
		unclean = append(unclean, s.cutShort)
	}
	return clean, unclean
}

// stop is what one postmaster has logged about its shutdown.
type stop struct {
	checkpointing, checkpointed, ended bool
	cutShort                           string
}

func (s stop) clean() bool { return s.checkpointed || s.ended && s.cutShort == "" }

func (s stop) describe(nextStart string) string {
	if s.cutShort != "" {
		return s.cutShort
	}
	when, _, _ := strings.Cut(nextStart, " LOG:")
	return "it did not shut down before the start at " + when
}
