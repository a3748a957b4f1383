package pgdata

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// WALHistory is a timeline with its ancestors, and the size of its segments.
type WALHistory struct {
	Timeline events.Timeline
	Lineage  Lineage
	Size     events.LSN
}

// Floor is where the segment with that position begins.
func (h WALHistory) Floor(at events.LSN) events.LSN { return at - at%h.Size }

// Begins is where the timeline's first segment begins.
func (h WALHistory) Begins() events.LSN {
	if len(h.Lineage) == 0 {
		return 0
	}
	return h.Floor(h.Lineage[len(h.Lineage)-1].LSN)
}

// Segment returns the file from which a recovery reads that position. A segment with a fork belongs to the newer
// timeline.
func (h WALHistory) Segment(at events.LSN) string {
	return Control{WALSegmentSize: int(h.Size)}.WALFile(h.TimelineAt(at), at)
}

// TimelineAt returns the timeline in the name of Segment.
func (h WALHistory) TimelineAt(at events.LSN) events.Timeline {
	if i := slices.IndexFunc(h.Lineage, func(l events.HistoryLine) bool { return at < h.Floor(l.LSN) }); i >= 0 {
		return h.Lineage[i].Timeline
	}
	return h.Timeline
}

// Start is where a segment begins; ok is false for other files.
func (h WALHistory) Start(name string) (at events.LSN, ok bool) {
	if !SegmentName.MatchString(name) {
		return 0, false
	}
	return Control{WALSegmentSize: int(h.Size)}.SegmentStart(name)
}

// Within returns the part of an archived range that belongs to this history.
func (h WALHistory) Within(a events.Archived) events.Archived {
	if a.Timeline == h.Timeline {
		return a
	}
	fork, ancestor := h.Lineage.ForkOf(a.Timeline)
	if !ancestor {
		return events.Archived{}
	}
	a.To = min(a.To, h.Floor(fork))
	a.From = min(a.From, a.To)
	return a
}

// Covers reports whether a file of this history is among what is known to be archived.
func (h WALHistory) Covers(a events.Archived, name string) bool {
	if IsHistory(name) {
		tl := ParseTimelineHex(name[:8])
		_, ancestor := h.Lineage.ForkOf(tl)
		return tl <= a.Timeline && (ancestor || tl == h.Timeline)
	}
	at, ok := h.Start(name)
	return ok && at >= a.From && at < a.To && name == h.Segment(at)
}
