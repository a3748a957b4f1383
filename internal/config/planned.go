package config

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/pgregent/regent/internal/health"
)

// `regent join` leaves a note beside a member's file. The agent reports it, and package health compares the members' notes. No
// decision of the agent depends on it.

// The files of `regent join`, which are in one directory.
const (
	memberFile = "patroni.yml"
	recordFile = "joined"
	noteFile   = "planned"
	maxNote    = 1 << 20 // bytes
)

// joined reports whether `regent join` has written the member's file at that path.
func joined(source string) bool {
	_, err := os.Lstat(filepath.Join(filepath.Dir(source), recordFile))
	return err == nil && filepath.Base(source) == memberFile
}

// FitAdvice rewrites advice if `regent join` has written that configuration.
func FitAdvice(c *Config, advice string) string {
	if advice == "" || !joined(c.Source) {
		return advice
	}
	return health.AdviceForPlan(c.Scope, advice)
}

// ReadPlan returns nil for a member's file that `regent join` has not written. The plan is empty if the note is missing, which the first
// releases didn't write, or if there is an error.
func ReadPlan(source string) (*health.Plan, error) {
	if !joined(source) {
		return nil, nil
	}
	path := filepath.Join(filepath.Dir(source), noteFile)
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return &health.Plan{}, nil
	case err != nil:
		return &health.Plan{}, err
	case !info.Mode().IsRegular() || info.Size() > maxNote:
		return &health.Plan{}, fmt.Errorf("%s is not a small, regular file", path)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return &health.Plan{}, err
	}
	var note struct {
		Made    time.Time
		Own     map[string]any
		Summary health.Plan
	}
	if yaml.Unmarshal(text, &note) != nil { // the parser's message might quote a secret
		return &health.Plan{}, fmt.Errorf("%s is damaged", path)
	}
	p := &note.Summary
	if p.Made.IsZero() {
		p.Made = note.Made
	}
	p.Own = dottedKeys("", note.Own)
	slices.Sort(p.Own)
	return p, nil
}

// dottedKeys returns the dotted paths of all values, in lower case.
func dottedKeys(prefix string, values map[string]any) (all []string) {
	for name, value := range values {
		if section, is := value.(map[string]any); is {
			all = append(all, dottedKeys(prefix+name+".", section)...)
		} else {
			all = append(all, strings.ToLower(prefix+name))
		}
	}
	return all
}

// ActivePlan is the plan of the configuration that an agent has loaded. A note that it has not loaded doesn't count, because
// `regent join` may have been interrupted before the reload.
type ActivePlan struct{ plan atomic.Pointer[health.Plan] }

// Load is called when the agent has accepted the file at that path.
func (a *ActivePlan) Load(source string, log *slog.Logger) {
	p, err := ReadPlan(source)
	if err != nil {
		log.Warn("cannot read this member's plan, so it is not compared with the others'; run `regent apply`", "err", err)
	}
	a.plan.Store(p)
}

// Get returns nil for a member that `regent join` has not set up. The result must not be changed.
func (a *ActivePlan) Get() *health.Plan { return a.plan.Load() }
