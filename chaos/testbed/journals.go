package testbed

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/explain/replay"
	"github.com/pgregent/regent/internal/sandbox"
)

// Takeovers returns the early takeovers that a decision starts. Their times count from origin.
func Takeovers(origin time.Time, after fsm.State, d fsm.Decision) (out []judge.Takeover) {
	for _, o := range d.Actions {
		if seize, ok := o.Action.(fsm.SeizeLeader); ok {
			at := time.Unix(0, after.Wall).Sub(origin)
			out = append(out, judge.Takeover{From: string(seize.From.Name), At: at, Until: at + after.Settings.TTL})
		}
	}
	return out
}

var loggedTakeover = regexp.MustCompile(`(?m)^(\S+ \S+) .* trigger=leader_dead reason="(?:no member has heard of )?(\w+)`)

// LoggedTakeovers reads from a member's log the takeovers that it began after since. It does so only if the journal has
// lost records, as on a full disk.
func LoggedTakeovers(origin time.Time, ttl time.Duration, n *sandbox.Node, since time.Time) (out []judge.Takeover) {
	log, err := os.ReadFile(n.LogFile())
	if err != nil || !strings.Contains(string(log), "journal degraded") {
		return nil
	}
	for _, line := range loggedTakeover.FindAllStringSubmatch(string(log), -1) {
		if at, err := time.ParseInLocation("2006-01-02 15:04:05,000", line[1], time.Local); err == nil && at.After(since) {
			out = append(out, judge.Takeover{From: line[2], At: at.Sub(origin), Until: at.Sub(origin) + ttl})
		}
	}
	return out
}

// ReplayJournals stops all agents and recomputes every decision in their journals.
func ReplayJournals(ctx context.Context, c *sandbox.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := c.StopAll(ctx); err != nil {
		return err
	}
	for _, n := range c.Nodes() {
		report, err := replay.Check(n.JournalDir(), replay.AnyProgram)
		if err == nil && report.Compared == 0 {
			err = errors.New("it holds no decision to compare")
		}
		if err != nil {
			return fmt.Errorf("replay the journal of %s: %w", n.Name(), err)
		}
	}
	return nil
}

// JournaledOutage returns the longest outage that reaches into the time from one write to the next, as `regent incident` finds it in the
// members' journals since then. It is 0 if there is none.
func JournaledOutage(c *sandbox.Cluster, since, from, to time.Time) (length time.Duration, atLeast bool, err error) {
	var accounts []chronicle.Account
	now := time.Now()
	for _, n := range c.Nodes() {
		a, err := chronicle.Open(n.JournalDir()).Account(since, now, nil)
		if err != nil {
			return 0, false, fmt.Errorf("find the outages of %s: %w", n.Name(), err)
		}
		accounts = append(accounts, a)
	}
	for _, o := range chronicle.Merge(since, now, accounts).Outages {
		if o.Began.Before(to) && o.Ended.After(from) && o.Length() > length {
			length, atLeast = o.Length(), o.AtLeast
		}
	}
	return length, atLeast, nil
}
