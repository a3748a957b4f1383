package activity

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/health"
)

// Lock is what a session waits for.
type Lock struct {
	// Type and Mode are as in pg_locks.
	Type string `json:"type"`
	Mode string `json:"mode"`
	// Relation is 0 unless it is a table or index, or one of its rows. Read leaves Name empty.
	Relation uint32         `json:"relation,omitempty"`
	Name     string         `json:"name,omitempty"`
	For      health.Seconds `json:"seconds"`
}

// lockRow is a row of pg_locks. The blockers are worked out here, because pg_blocking_pids stops the lock manager once
// for each waiter, and takes cubic time for a long queue.
type lockRow struct {
	Lock
	PID           int
	Prepared, Tag string
	Granted       bool

	of *Session
}

// modes are those of PostgreSQL's manual. conflicts has a row and a column for each.
var (
	modes = []string{
		"AccessShareLock", "RowShareLock", "RowExclusiveLock", "ShareUpdateExclusiveLock",
		"ShareLock", "ShareRowExclusiveLock", "ExclusiveLock", "AccessExclusiveLock",
	}
	conflicts = []string{
		".......*",
		"......**",
		"....****",
		"...*****",
		"..**.***",
		"..******",
		".*******",
		"********",
	}
)

// conflict is false for the locks of serializable transactions, which block nobody.
func conflict(a, b string) bool {
	i, j := slices.Index(modes, a), slices.Index(modes, b)
	return i >= 0 && j >= 0 && conflicts[i][j] == '*'
}

// link gives each waiter its blockers: the holders of a conflicting mode, or else the first conflicting waiter before it.
func (s *Sample) link(rows []lockRow) {
	slices.SortStableFunc(s.Sessions, older)
	type id struct {
		pid      int
		prepared string
	}
	sessions := map[id]*Session{}
	for _, one := range s.Sessions {
		sessions[id{one.PID, one.Prepared}] = one
	}
	held, waiting := map[string][]lockRow{}, map[string][]lockRow{}
	slices.SortStableFunc(rows, func(a, b lockRow) int { return cmp.Compare(b.For, a.For) })
	for _, row := range rows {
		switch row.of = sessions[id{row.PID, row.Prepared}]; {
		case row.of == nil: // it is newer than the list of sessions
		case row.Granted:
			held[row.Tag] = append(held[row.Tag], row)
		default:
			waiting[row.Tag] = append(waiting[row.Tag], row)
		}
	}
	for tag, queue := range waiting {
		for i, w := range queue {
			blocks := func(other lockRow) bool { return other.of != w.of && conflict(w.Mode, other.Mode) }
			w.of.Awaits, w.of.blockers = &w.Lock, nil
			for _, h := range held[tag] {
				if blocks(h) {
					w.of.blockers = append(w.of.blockers, h.of)
				}
			}
			if first := slices.IndexFunc(queue[:i], blocks); first >= 0 && w.of.blockers == nil {
				w.of.blockers = []*Session{queue[first].of}
			}
			slices.SortFunc(w.of.blockers, older)
		}
	}
}

func older(a, b *Session) int {
	return cmp.Or(cmp.Compare(b.Open, a.Open), cmp.Compare(a.PID, b.PID), strings.Compare(a.Prepared, b.Prepared))
}

// Tree is a session with those that wait for it. Each waiter stands below the oldest of its blockers.
type Tree struct {
	*Session
	Blocks []*Tree `json:"blocks,omitempty"`
}

// Waiters returns all sessions below the root.
func (t *Tree) Waiters() (all []*Session) {
	for _, below := range t.Blocks {
		all = append(append(all, below.Session), below.Waiters()...)
	}
	return all
}

// Queue is a tree whose root waits for nobody.
type Queue struct {
	*Tree
	// Others must end too before the root's first waiters go on. They wait for nobody either.
	Others []*Session `json:"others,omitempty"`

	summary health.Queue
	// routine is set for waits that hold up no application.
	routine bool
}

// fewByDesign is how many sessions may wait for long without harm: workers for an advisory lock, a concurrent index build
// for older transactions, or autovacuum. Replay that waits has a problem of its own.
const fewByDesign = 4

// Queues returns the worst first. It leaves out deadlocks, which PostgreSQL ends itself.
func (s Sample) Queues() (all []Queue) {
	trees := map[*Session]*Tree{}
	for _, one := range s.Sessions {
		trees[one] = &Tree{Session: one}
	}
	for _, one := range s.Sessions {
		if len(one.blockers) > 0 {
			above := trees[one.blockers[0]]
			above.Blocks = append(above.Blocks, trees[one])
		}
	}
	for _, one := range s.Sessions {
		if one.Awaits == nil && trees[one].Blocks != nil {
			all = append(all, queueOf(trees[one]))
		}
	}
	weight := func(q Queue) float64 {
		if q.routine {
			return 0
		}
		return float64(q.summary.Waiting) * float64(q.summary.For)
	}
	slices.SortStableFunc(all, func(a, b Queue) int { return cmp.Compare(weight(b), weight(a)) })
	return all
}

func queueOf(root *Tree) Queue {
	waiters := root.Waiters()
	q := Queue{Tree: root, routine: len(waiters) <= fewByDesign, summary: health.Queue{Waiting: len(waiters), Holder: root.Session.Session}}
	for _, w := range waiters {
		q.summary.For = max(q.summary.For, w.Awaits.For)
		byDesign := w.Awaits.Type == "advisory" || w.Awaits.Type == "virtualxid" || w.Kind == "autovacuum worker" || w.Kind == "startup"
		q.routine = q.routine && byDesign
	}
	seen := map[*Session]bool{root.Session: true}
	for _, first := range root.Blocks {
		for _, other := range first.blockers {
			if !seen[other] && other.Awaits == nil {
				q.Others = append(q.Others, other)
			}
			seen[other] = true
		}
	}
	q.summary.Others = len(q.Others)
	if head := root.Blocks[0]; len(root.Blocks) == 1 && head.Blocks != nil && head.Awaits.Type == "relation" && head.Kind == "" {
		q.summary.Head = &head.Session.Session
	}
	return q
}
