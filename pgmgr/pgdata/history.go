package pgdata

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/events"
)

// Lineage is a timeline's history: its ancestors, oldest first, each with the
// position where the next one branched off.
type Lineage []events.HistoryLine

// ForkOf is the position where the lineage left the timeline; ok is false when the
// timeline isn't an ancestor.
func (l Lineage) ForkOf(tl events.Timeline) (events.LSN, bool) {
	for _, h := range l {
		if h.Timeline == tl {
			return h.LSN, true
		}
	}
	return 0, false
}

// Before is the part of the lineage older than the timeline.
func (l Lineage) Before(tl events.Timeline) Lineage {
	i := slices.IndexFunc(l, func(h events.HistoryLine) bool { return h.Timeline >= tl })
	if i < 0 {
		return l
	}
	return l[:i]
}

// SameSwitches compares two lineages by timelines and positions.
func SameSwitches(a, b Lineage) bool {
	return slices.EqualFunc(a, b, func(x, y events.HistoryLine) bool { return x.Timeline == y.Timeline && x.LSN == y.LSN })
}

// ParseHistory reads a timeline history file.
func ParseHistory(content string) (Lineage, error) {
	var l Lineage
	for line := range strings.Lines(content) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		fields := strings.SplitN(line, "\t", 3)
		if len(fields) < 2 {
			fields = strings.Fields(line)
		}
		if len(fields) < 2 {
			return nil, fmt.Errorf("parse timeline history: line %q", line)
		}
		tl, err := strconv.ParseUint(strings.TrimSpace(fields[0]), 10, 32)
		if err != nil {
			return nil, fmt.Errorf("parse timeline history: %w", err)
		}
		lsn, err := events.ParseLSN(strings.TrimSpace(fields[1]))
		if err != nil {
			return nil, fmt.Errorf("parse timeline history: %w", err)
		}
		h := events.HistoryLine{Timeline: events.Timeline(tl), LSN: lsn}
		if len(fields) == 3 {
			h.Reason = strings.TrimSpace(fields[2])
		}
		if n := len(l); n > 0 && l[n-1].Timeline >= h.Timeline {
			return nil, fmt.Errorf("parse timeline history: timeline %d follows %d", h.Timeline, l[n-1].Timeline)
		}
		l = append(l, h)
	}
	return l, nil
}

// HistoryFile is the name of a timeline's history file.
func HistoryFile(tl events.Timeline) string { return fmt.Sprintf("%08X.history", uint32(tl)) }

// ReadLineage is the history of a timeline as this host knows it; ok is false when
// it doesn't.
func ReadLineage(dataDir string, tl events.Timeline) (l Lineage, ok bool, err error) {
	if tl <= 1 {
		return nil, true, nil
	}
	b, err := os.ReadFile(filepath.Join(dataDir, "pg_wal", HistoryFile(tl)))
	if errors.Is(err, os.ErrNotExist) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	l, err = ParseHistory(string(b))
	return l, err == nil, err
}

// NewerHistories reads the history files in pg_wal of timelines newer than tl. A standby that follows the latest
// timeline targets those at its next start. A file that cannot be parsed gives an empty lineage, which matches no real
// one.
func NewerHistories(dataDir string, tl events.Timeline) (map[events.Timeline]Lineage, error) {
	entries, err := os.ReadDir(filepath.Join(dataDir, "pg_wal"))
	if err != nil {
		return nil, err
	}
	name := regexp.MustCompile(`^([0-9A-F]{8})\.history$`)
	newer := map[events.Timeline]Lineage{}
	for _, e := range entries {
		match := name.FindStringSubmatch(e.Name())
		if match == nil {
			continue
		}
		found := ParseTimelineHex(match[1])
		if found <= tl {
			continue
		}
		l, ok, err := ReadLineage(dataDir, found)
		if err != nil || !ok {
			l = nil
		}
		newer[found] = l
	}
	return newer, nil
}

// IsHistory reports whether a file of pg_wal is a timeline history.
func IsHistory(name string) bool { return strings.HasSuffix(name, ".history") }
