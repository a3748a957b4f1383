package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/replay"
	"github.com/pgregent/regent/internal/explain/story"
)

const (
	// maxFollowers bounds the clients of GET /events.
	maxFollowers = 16
	// keepaliveEvery is how long the stream may be idle before a keepalive comment is sent.
	keepaliveEvery = 10 * time.Second
	// slowDisk is how long to wait for records that have left the journal's memory but are not on disk yet. After that
	// they count as lost.
	slowDisk = 10 * time.Second
	// batchSize is how many records are taken from the journal's memory at a time.
	batchSize = 64
)

func (s *Server) quiet() (fsm.Stretch, time.Time) {
	if s.opt.Quiet == nil {
		return fsm.Stretch{}, time.Time{}
	}
	return s.opt.Quiet()
}

// events answers GET /events with server-sent events: one for each journaled event, with its decision and reason. The
// id is the journal's sequence number. With Last-Event-ID or ?after=, the stream resumes after that number, from disk
// if necessary. Each client reads the journal at its own pace, so it delays neither the agent nor other clients. A
// client that stops reading is dropped.
func (s *Server) events(_ context.Context, r *request) *reply {
	if s.opt.Journal == nil {
		return inText(http.StatusServiceUnavailable, "this member keeps no journal")
	}
	after, from := s.opt.Journal.LastSeq(), r.header.Get("Last-Event-ID")
	if text, ok := r.param("after"); ok && from == "" {
		from = text
	}
	wanted := after
	if from != "" {
		n, err := strconv.ParseUint(from, 10, 64)
		if err != nil {
			return inText(http.StatusBadRequest, "Last-Event-ID must be the number of an event")
		}
		wanted = n
	}
	select {
	case s.following <- struct{}{}:
	default:
		return inText(http.StatusServiceUnavailable, fmt.Sprintf("%d clients follow the events already", maxFollowers))
	}
	return &reply{
		code: http.StatusOK, kind: "text/event-stream", headers: [][2]string{{"Cache-Control", "no-cache"}},
		stream: func(ctx context.Context, conn net.Conn) {
			defer func() { <-s.following }()
			f := follower{s: s, conn: conn, at: wanted}
			if err := f.run(ctx, after); err != nil && ctx.Err() == nil {
				s.log.Debug("a client that followed the events is gone", "client", conn.RemoteAddr().String(), "err", err)
			}
		},
	}
}

// follower is a client of GET /events.
type follower struct {
	s    *Server
	conn net.Conn
	at   uint64 // the last record that was handled
	// fact is an event that waits for its decision, which is the next record.
	fact *journal.Record
	// history is that of the last view that was sent whole.
	history []events.HistoryLine
}

// run sends events until the client disconnects or the server stops.
func (f *follower) run(ctx context.Context, last uint64) error {
	if err := f.write([]byte(": events of " + string(f.s.opt.Name) + "\n\n")); err != nil {
		return err
	}
	if f.at > last { // the number is from a journal that no longer exists
		if err := f.lost("the journal ends before this number"); err != nil {
			return err
		}
		f.at = last
	}
	pause := time.NewTimer(keepaliveEvery)
	defer pause.Stop()
	for {
		records, more, ok := f.s.opt.Journal.After(f.at, batchSize)
		var err error
		switch {
		case !ok:
			err = f.catchUp(ctx)
		case len(records) > 0:
			err = f.all(records)
		default:
			select {
			case <-ctx.Done():
				return nil
			case <-more:
			case <-pause.C:
				err = f.write([]byte(": still here\n\n"))
				pause.Reset(keepaliveEvery)
			}
			if err != nil {
				return err
			}
			continue
		}
		if err != nil || ctx.Err() != nil {
			return err
		}
		pause.Reset(keepaliveEvery)
	}
}

// catchUp sends the records that are on disk but no longer in memory.
func (f *follower) catchUp(ctx context.Context) error {
	began := f.at
	if err := f.fromDisk(ctx); err != nil || f.at != began || ctx.Err() != nil {
		return err
	}
	// The writer may be behind. On a busy disk, records can leave the memory before they are written.
	waitLimit, cancel := context.WithTimeout(ctx, slowDisk)
	defer cancel()
	if f.s.opt.Journal.Sync(waitLimit) == nil {
		if err := f.fromDisk(ctx); err != nil || f.at != began || ctx.Err() != nil {
			return err
		}
	}
	// They are not on disk, so continue with the oldest record in memory.
	to := f.s.opt.Journal.LastSeq()
	if oldest := f.s.opt.Journal.Recent(1 << 20); len(oldest) > 0 {
		to = oldest[0].First() - 1
	}
	if to <= f.at {
		return nil
	}
	err := f.lost("these records could not be written to disk")
	f.at = to
	return err
}

// fromDisk sends the records that the journal's directory has after the last one.
func (f *follower) fromDisk(ctx context.Context) error {
	for e, err := range journal.ReadFrom(f.s.opt.Journal.Dir(), f.at+1) {
		var damage *journal.Damage
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.As(err, &damage):
			err = f.lost(damage.Error())
		case err != nil:
			err = fmt.Errorf("read the journal: %w", err)
		case e.Kind == journal.KindSnapshot || e.Seq <= f.at:
		default:
			if e.First() > f.at+1 && f.at != 0 && e.Kind != journal.KindGap {
				err = f.lost("older records were deleted to keep the journal's size")
			}
			if err == nil {
				err = f.take(e.Record)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *follower) all(records []journal.Record) error {
	for _, r := range records {
		if err := f.take(r); err != nil {
			return err
		}
	}
	return nil
}

// take sends a record. It holds an event back until the decision that follows it.
func (f *follower) take(r journal.Record) error {
	f.at = r.Seq
	decided := r.Kind == replay.KindDecision && f.fact != nil && f.fact.Seq+1 == r.Seq
	if f.fact != nil && !decided {
		if err := f.send(*f.fact, nil); err != nil {
			return err
		}
	}
	fact := f.fact
	f.fact = nil
	switch {
	case decided:
		return f.send(*fact, &r)
	case r.Kind == journal.KindGap:
		return f.lost(string(r.Payload))
	case !r.Derived:
		f.fact = &r
		return nil
	default:
		return f.send(r, nil)
	}
}

// eventData is the data field of a server-sent event.
type eventData struct {
	Seq   uint64    `json:"seq"`
	Time  time.Time `json:"time"`
	Event string    `json:"event"`
	// Fact is the event as a sentence. Content is the event as it was journaled, but with the whole history.
	Fact    string          `json:"fact,omitempty"`
	Content json.RawMessage `json:"content,omitempty"`
	// Decision is the state machine's decision, with its reason.
	Decision *fsm.Derived `json:"decision,omitempty"`
}

func (f *follower) send(r journal.Record, decision *journal.Record) error {
	t := eventData{Seq: r.Seq, Time: time.Unix(0, r.Wall).UTC(), Event: r.Kind}
	if json.Valid(r.Payload) {
		t.Content = r.Payload
	}
	id := r.Seq
	if entry, err := replay.Entry(r); err == nil && !r.Derived {
		t.Fact = story.Sentence(entry.Event)
		if seen, is := entry.Event.(events.ClusterObserved); is && f.restoreHistory(&seen) {
			if t.Content, err = events.Marshal(seen); err != nil {
				return fmt.Errorf("encode the view: %w", err)
			}
		}
	}
	if decision != nil {
		id = decision.Seq
		var d fsm.Derived
		if err := json.Unmarshal(decision.Payload, &d); err == nil {
			t.Decision = &d
		}
	}
	return f.event(strconv.FormatUint(id, 10), r.Kind, t)
}

// restoreHistory puts back what the journal leaves out of a view, and reports whether it has changed the view. It can't for an old
// view whose first lines the store has dropped since.
func (f *follower) restoreHistory(seen *events.ClusterObserved) bool {
	h, n := &seen.View.History, seen.KnownHistory
	if h.Version == 0 || h.Raw != nil {
		return false
	}
	for _, known := range [][]events.HistoryLine{f.history, f.s.agent.Snapshot().Store.View.History.Lines} {
		if n == 0 || len(h.Lines) > 0 && leadsUpTo(known, n, h.Lines[0]) {
			f.history = slices.Concat(known[:n], h.Lines)
			seen.KnownHistory, h.Lines, h.Raw = 0, f.history, dcs.EncodeHistory(f.history)
			return true
		}
	}
	return false
}

// leadsUpTo reports whether the first n lines of a history are those before next.
func leadsUpTo(history []events.HistoryLine, n int, next events.HistoryLine) bool {
	if at := slices.IndexFunc(history, func(l events.HistoryLine) bool { return l.Timeline >= next.Timeline }); at >= 0 {
		return at == n && history[at].LSN == next.LSN
	}
	return len(history) == n
}

// lost tells the client that events after the last one are missing, and why.
func (f *follower) lost(why string) error {
	return f.event("", "lost", struct {
		After uint64 `json:"after"`
		Why   string `json:"why"`
	}{f.at, why})
}

// event writes one server-sent event. Neither the kind nor the JSON contains a line break, so each takes one line.
func (f *follower) event(id, kind string, data any) error {
	body, err := json.Marshal(data)
	if err != nil {
		return fmt.Errorf("encode the event: %w", err)
	}
	var b bytes.Buffer
	if id != "" {
		fmt.Fprintf(&b, "id: %s\n", id)
	}
	fmt.Fprintf(&b, "event: %s\ndata: %s\n\n", kind, f.s.opt.Secrets.Answer(body))
	return f.write(b.Bytes())
}

func (f *follower) write(b []byte) error {
	if err := f.conn.SetWriteDeadline(time.Now().Add(writeWithin)); err != nil {
		return err
	}
	_, err := f.conn.Write(b)
	return err
}
