package production

import (
	"fmt"
	"strings"
)

// segmentBytes is the size of the profile's WAL segments.
const (
	segmentBytes     = 1 << 20
	segmentsPerGroup = 1 << 32 / segmentBytes
)

// segment is a file of WAL.
type segment struct {
	timeline uint32
	number   uint64
}

func parseSegment(name string) (segment, error) {
	var timeline uint32
	var group, number uint64
	if _, err := fmt.Sscanf(name, "%08X%08X%08X", &timeline, &group, &number); err != nil {
		return segment{}, fmt.Errorf("read %q as the name of a WAL segment: %w", name, err)
	}
	return segment{timeline, group*segmentsPerGroup + number}, nil
}

func (s segment) String() string {
	return fmt.Sprintf("%08X%08X%08X", s.timeline, s.number/segmentsPerGroup, s.number%segmentsPerGroup)
}

func historyName(timeline uint32) string { return fmt.Sprintf("%08X.history", timeline) }

// neededFiles lists what a restore reads from a backup that begins at from until last, given the history file of last's timeline.
//
// The segment in which a timeline begins is read from that timeline, whose file has the older part too. History files are
// needed of abandoned timelines as well: PostgreSQL finds the latest timeline by counting up until one is missing.
func neededFiles(from, last segment, history string) ([]string, error) {
	var names []string
	for timeline := from.timeline + 1; timeline <= last.timeline; timeline++ {
		names = append(names, historyName(timeline))
	}
	next := from.number
	for line := range strings.Lines(history) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		var timeline uint32
		var high, low uint64
		if _, err := fmt.Sscanf(line, "%d %X/%X", &timeline, &high, &low); err != nil {
			return nil, fmt.Errorf("read the line %q of a history file: %w", line, err)
		}
		for end := (high<<32 | low) / segmentBytes; next < end; next++ {
			names = append(names, segment{timeline, next}.String())
		}
	}
	for ; next <= last.number; next++ {
		names = append(names, segment{last.timeline, next}.String())
	}
	return names, nil
}
