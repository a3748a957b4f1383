package health

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/pgregent/regent/events"
)

// `regent doctor` looks ahead to the next failure, so it reports some problems earlier than an assessment, or at a higher level.
// It also measures by itself, because an agent may be down or may be Patroni. The words and the advice are the problem's.

// stricter has the codes that are more severe in a diagnosis than in an assessment. Doctor's exit codes depend on it.
var stricter = map[Code]Severity{FencingOff: Critical, WatchdogBroken: Critical, SlotLostChanges: Critical, RestartPending: Warning}

// Diagnosis is one of doctor's findings.
type Diagnosis struct {
	Severity     Severity
	Text, Advice string
	// Fault is what an assessment would call it. Doctor reports a fault once, in the assessment's words if it has them.
	Fault Fault
}

// Diagnosis returns the problem as doctor reports it.
func (p Problem) Diagnosis() Diagnosis { return p.diagnosedAs(max(p.Severity, stricter[p.Code])) }

func (p Problem) diagnosedAs(s Severity) Diagnosis {
	return Diagnosis{
		Severity: s, Text: fmt.Sprintf("[%s] %s", p.Code, p.Finding()), Advice: p.Remedy,
		Fault: Fault{Codes: []Code{p.Code}, Member: p.Member, Subject: p.Subject},
	}
}

// Fault selects the problems that are about the same thing, whatever their words. The zero value selects none.
type Fault struct {
	Codes []Code
	// Member is empty for any member, or for the cluster.
	Member  events.NodeName
	Subject string
}

// FaultOf returns a fault without a subject.
func FaultOf(member events.NodeName, codes ...Code) Fault { return Fault{Codes: codes, Member: member} }

// Matches reports whether the problem is about this fault.
func (f Fault) Matches(p Problem) bool {
	return slices.Contains(f.Codes, p.Code) && (f.Member == "" || f.Member == p.Member) && f.Subject == p.Subject
}

// Server is what a member's PostgreSQL tells doctor about its settings, slots and archiver.
type Server struct {
	Standby bool
	// Settings are in their base units.
	Settings map[string]string
	Slots    []ServerSlot
	// Failing is the last WAL file that failed to archive, unless a file has been archived since. Waiting counts the
	// unarchived files, and Oldest is the oldest one's age in seconds.
	Failing         string
	Waiting, Oldest int64
}

// ServerSlot is one of a server's replication slots.
type ServerSlot struct {
	Name         string
	Active, Lost bool
	// Kept is the retained WAL in bytes. Age is the age of the oldest retained rows, in transactions.
	Kept, Age int64
}

// Number returns a numeric setting, or 0 if this version of PostgreSQL lacks it.
func (s Server) Number(setting string) int64 {
	n, _ := strconv.ParseInt(s.Settings[setting], 10, 64)
	return n
}

func (s Server) maxWALSize() int64 { return s.Number("max_wal_size") << 20 }

func (s Server) archives() bool { return !s.Standby || s.Settings["archive_mode"] == "always" }

// Complete adds what the server says to a partial report, so that a member that runs Patroni is assessed like the others.
func (s Server) Complete(r *Report) {
	for _, slot := range s.Slots {
		if !slot.Lost {
			r.AddSlot(slot.Name, slot.Active, slot.Kept)
		}
	}
	if s.archives() && s.Waiting > 0 {
		r.Key.Archive.Waiting, r.ArchiveWait = int(s.Waiting), time.Duration(s.Oldest)*time.Second
		if s.Failing != "" {
			r.Key.Archive.Failing = "archive " + s.Failing + ": the error is in PostgreSQL's log on that host"
		}
	}
}
