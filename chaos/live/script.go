package live

import (
	"embed"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// Kind is the keyword that begins a step.
type Kind string

// The kinds.
const (
	Do      Kind = "do"
	WaitFor Kind = "wait for"
	Expect  Kind = "expect"
	Allow   Kind = "allow"
)

// Kinds lists all kinds.
func Kinds() []Kind { return []Kind{Do, WaitFor, Expect, Allow} }

// Text is the three cells of a row of the failure table.
type Text struct{ Where, Scenario, Action string }

// Script is one scenario.
type Script struct {
	// Name is the file name without its extension.
	Name string
	// Row is the number of a core row, or a word for an additional row.
	Row string
	// English and Chinese are the row in both languages. Only core rows have the Chinese text.
	English, Chinese Text
	// Asserts describes the expected result in one sentence.
	Asserts string
	// Fencing is keeper or off.
	Fencing string
	// Members is the size of the cluster.
	Members int
	// Layouts lists the layouts that the script applies to. Empty means a cluster without sites.
	Layouts []Layout
	// Names, TLS and Servers are the words of the header "setup": hosts are known by name, the REST APIs serve HTTPS, and
	// the store has three servers.
	Names, TLS, Servers bool
	// Goal is the outage that a report compares the measured one with. Missing it does not fail the script.
	Goal time.Duration
	// Stores lists the stores that the script applies to.
	Stores []sandbox.StoreKind
	// Settings is the dynamic configuration that the script needs, as NAME=VALUE.
	Settings []string
	Steps    []Step

	// text is the file, and empty for a composed script.
	text string
	// leastDisks are the small disks that its cluster has, also if no step needs them.
	leastDisks disks
	// outage is what the failure table says in place of the measured outage, if that would mislead.
	outage string
	// ofTable is set for a row of the failure table, in which Regent's own figure for the outage is judged.
	ofTable bool
}

// Step is one line.
type Step struct {
	Line int
	Kind Kind
	// Text is the line as it was written.
	Text string
	// On lists the stores on which the step runs. Empty means all.
	On []sandbox.StoreKind
	// Within is the deadline, For how long a condition must hold.
	Within, For Span

	verb *Verb
	args []string
}

// Synchronous reports whether the script turns synchronous mode on.
func (s *Script) Synchronous() bool { return s.standbys() > 0 }

// The sizes that a cluster can have.
const usualMembers, maxMembers = 3, 5

// memberNames returns the names that scripts use for the members of a cluster of that size.
func memberNames(size int) []string {
	return []string{"primary", "replica", "other", "fourth", "fifth"}[:size]
}

// standbys returns how many standbys the sync key must name.
func (s *Script) standbys() int {
	switch has := func(setting string) bool { return slices.Contains(s.Settings, setting) }; {
	case has("synchronous_mode=quorum") && has("synchronous_cross_site=remote_only") && s.layout() == TwoSites:
		return s.Members - 2
	case has("synchronous_mode=quorum"):
		return s.Members - 1
	case has("synchronous_mode=true") && has("synchronous_node_count=2"):
		return 2
	case has("synchronous_mode=true"):
		return 1
	default:
		return 0
	}
}

// Span is a duration that may depend on the lease: a multiple of the ttl plus a fixed time.
type Span struct {
	TTLs  float64
	Fixed time.Duration
}

// Of returns the duration for the given ttl.
func (s Span) Of(ttl time.Duration) time.Duration {
	return time.Duration(s.TTLs*float64(ttl)) + s.Fixed
}

// parseSpan reads 300ms, 2s, ttl, 2ttl, ttl+5s.
func parseSpan(text string) (Span, error) {
	var s Span
	for term := range strings.SplitSeq(text, "+") {
		if number, isTTL := strings.CutSuffix(term, "ttl"); isTTL {
			n := 1.0
			if number != "" {
				if _, err := fmt.Sscanf(number+" ", "%g ", &n); err != nil || n <= 0 {
					return Span{}, fmt.Errorf("%q is no length of time: %q doesn't count ttls", text, number)
				}
			}
			s.TTLs += n
			continue
		}
		d, err := time.ParseDuration(term)
		if err != nil || d < 0 {
			return Span{}, fmt.Errorf("%q is no length of time; write 300ms, 2s, ttl, 2ttl or ttl+5s", text)
		}
		s.Fixed += d
	}
	return s, nil
}

//go:embed scenarios/*.txt sites/*.txt disturbances/*.txt kubernetes/*.txt
var files embed.FS

// ReadScript reads a script that isn't one of the suite.
func ReadScript(path string) (*Script, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read a scenario: %w", err)
	}
	return Parse(strings.TrimSuffix(filepath.Base(path), ".txt"), string(text))
}

// Scripts returns the suite's scripts for clusters without sites, in the order of their files.
func Scripts() ([]*Script, error) { return scriptsIn("scenarios") }

// SiteScripts returns those for clusters with sites.
func SiteScripts() ([]*Script, error) { return scriptsIn("sites") }

// Disturbances returns those in which nothing must happen.
func Disturbances() ([]*Script, error) { return scriptsIn("disturbances") }

func scriptsIn(dir string) ([]*Script, error) {
	entries, err := files.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("read the scenarios: %w", err)
	}
	var out []*Script
	for _, e := range entries {
		text, err := files.ReadFile(path.Join(dir, e.Name()))
		if err != nil {
			return nil, fmt.Errorf("read the scenarios: %w", err)
		}
		s, err := Parse(strings.TrimSuffix(e.Name(), ".txt"), string(text))
		if err != nil {
			return nil, err
		}
		s.ofTable = dir == "scenarios"
		out = append(out, s)
	}
	return out, nil
}
