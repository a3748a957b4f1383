package events

import (
	"fmt"
	"strings"
	"time"
)

// GivenUp is diverged WAL that only this member had, and that it discarded when it rejoined the cluster.
type GivenUp struct {
	Timeline Timeline `json:"timeline"`
	// The member's history left the others' at Fork, and went on to End.
	Fork LSN `json:"fork"`
	End  LSN `json:"end"`
	// Folder is the directory with a copy of that WAL, or empty if none could be kept.
	Folder string `json:"folder,omitempty"`
	// Commits are the transactions that were committed in that WAL.
	Commits LostCommits `json:"commits,omitzero"`
	// Rows says what was saved of their changes. It is zero if that was not tried.
	Rows SavedRows `json:"rows,omitzero"`
	// LocalCommit is set if the member's synchronous_commit made commits wait for no standby, although synchronous mode is on.
	LocalCommit bool `json:"local_commit,omitempty"`
	// Earlier counts the commits that the member's earlier rejoins lost, and that nobody has acknowledged.
	Earlier int `json:"earlier,omitempty"`
}

// LostCommits counts the commits in diverged WAL. The zero value means that they could not be counted.
type LostCommits struct {
	Known bool `json:"known,omitempty"`
	Count int  `json:"count,omitempty"`
	// First and Last are the times of the earliest and the latest, in seconds since 1970.
	First int64 `json:"first,omitempty"`
	Last  int64 `json:"last,omitempty"`
	// Prepared counts the transactions that were prepared and have not ended. Their coordinator may have committed them elsewhere.
	Prepared int `json:"prepared,omitempty"`
}

// None reports whether no transaction is lost, and that is known.
func (c LostCommits) None() bool { return c.Known && c.Count == 0 && c.Prepared == 0 }

// SavedRows counts what was saved of lost commits. It is published, so it has neither values nor names of tables.
type SavedRows struct {
	// Folder is the directory with the rows and their summary. If it is empty, Why says why there is none.
	Folder string `json:"folder,omitempty"`
	Why    string `json:"why,omitempty"`
	Count  int    `json:"count,omitempty"`
	// Unsaved is how many entries the summary has in its list of what was not saved.
	Unsaved int `json:"unsaved,omitempty"`
}

// Bytes is how much WAL it is.
func (g GivenUp) Bytes() int64 { return int64(g.End - g.Fork) }

// String identifies the loss in a member key. Keep the wording: a leader takes a changed text for a new loss of WAL. Users
// are shown Loss.
func (g GivenUp) String() string {
	return fmt.Sprintf("%d bytes of WAL that nobody else has were given up, from %s to %s on timeline %d; %s", g.Bytes(),
		g.Fork, g.End, g.Timeline, g.where())
}

func (g GivenUp) where() string {
	if g.Folder == "" {
		return "it could not be kept"
	}
	return "a copy is in " + g.Folder
}

const commitsUnknown = "; the number of lost commits is not known"

// Loss says what was lost, and where to find it. It can follow the word "lost".
func (g GivenUp) Loss() string {
	if g.Earlier > 0 {
		return fmt.Sprintf("%s; earlier rejoins lost %s: see `regent incident`", g.ownLoss(), counted(g.Earlier, "commit"))
	}
	return g.ownLoss()
}

func (g GivenUp) ownLoss() string {
	const partly = ", but NOT every change: see summary.txt there"
	switch c, rows := g.Commits, g.Rows; {
	case !c.Known && rows.Folder != "":
		return fmt.Sprintf("%s%s; %s saved in %s%s", g, commitsUnknown, counted(rows.Count, "row"), rows.Folder, partly)
	case !c.Known:
		return g.String() + commitsUnknown
	case c.None():
		return fmt.Sprintf("%s, only %s of other WAL; %s", noCommits, Size(g.Bytes()), g.where())
	case rows.Folder == "" && rows.Why == "":
		return fmt.Sprintf("%s, in %s of WAL; %s", c, Size(g.Bytes()), g.where())
	case rows.Folder == "":
		return fmt.Sprintf("%s, in %s of WAL; %s; no rows were saved: %s", c, Size(g.Bytes()), g.where(), rows.Why)
	case rows.Unsaved > 0:
		return fmt.Sprintf("%s; %s saved in %s%s", c, counted(rows.Count, "row"), rows.Folder, partly)
	default:
		return fmt.Sprintf("%s; %s saved in %s", c, counted(rows.Count, "row"), rows.Folder)
	}
}

// Loss is GivenUp.Loss from a member's key, or "" if the member reports no loss.
func (m Member) Loss() string {
	if m.Lost == "" && m.GivenUp != "" {
		return m.GivenUp + commitsUnknown
	}
	return m.Lost
}

// noCommits begins the text of a loss without commits.
const noCommits = "no committed transaction"

// LostNoCommit reports whether the member's discarded WAL is known to have no commit.
func (m Member) LostNoCommit() bool { return strings.HasPrefix(m.Lost, noCommits) }

// String gives the count and the times.
func (c LostCommits) String() string {
	first, last := time.Unix(c.First, 0).UTC(), time.Unix(c.Last, 0).UTC()
	when := fmt.Sprintf("from %s to %s", first.Format(time.DateTime), last.Format(time.DateTime))
	prepared := counted(c.Prepared, "prepared transaction")
	switch {
	case !c.Known:
		return "an unknown number of commits"
	case c.None():
		return noCommits
	case c.Count == 0:
		return prepared
	case c.First == c.Last:
		when = "at " + first.Format(time.DateTime)
	case first.Format(time.DateOnly) == last.Format(time.DateOnly):
		when = fmt.Sprintf("from %s to %s", first.Format(time.DateTime), last.Format(time.TimeOnly))
	}
	text := fmt.Sprintf("%s, made %s UTC", counted(c.Count, "commit"), when)
	if c.Prepared > 0 {
		text += ", and " + prepared
	}
	return text
}

func counted(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}
