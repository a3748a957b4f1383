package config

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config/yamltree"
)

// Dynamic is the dynamic configuration: the content of /config, with defaults for missing or invalid values. Its raw
// JSON fields must not be modified.
type Dynamic struct {
	// TTL, LoopWait and RetryTimeout are as written. Timings returns the values in effect.
	TTL, LoopWait, RetryTimeout time.Duration

	// Lags are in bytes; MaximumLagOnSyncnode of 0 or less means no limit.
	MaximumLagOnFailover, MaximumLagOnSyncnode int64
	MaxTimelinesHistory                        int // 0 keeps all
	CheckTimeline                              bool

	// PrimaryStartTimeout of 0 fails over at once.
	PrimaryStartTimeout, PrimaryStopTimeout, PrimaryRaceBackoff time.Duration

	// SynchronousMode is "off", "on" or "quorum".
	SynchronousMode       string
	SynchronousModeStrict bool
	SynchronousNodeCount  int
	// CrossSite is synchronous_cross_site, and empty for any.
	CrossSite events.CrossSite
	// SiteCascade is regent.site_cascade.
	SiteCascade bool
	// TakeoverAfter is regent.takeover_after, or 0 with regent.takeover: lease. See TakeoverUnder.
	TakeoverAfter    time.Duration
	TakeoverAfterSet bool

	FailsafeMode bool
	// TakeoverInFailsafe is regent.takeover_in_failsafe.
	TakeoverInFailsafe bool
	Pause              bool

	// StandbyCluster, Slots and IgnoreSlots are JSON, nil when absent.
	StandbyCluster, Slots, IgnoreSlots json.RawMessage
	MemberSlotsTTL                     time.Duration
	UseSlots                           bool
	// HoldConsumers is manage_synchronized_standby_slots.
	HoldConsumers bool

	// ArchiveKeepSize is regent.archive_keep_size, in bytes.
	ArchiveKeepSize int64
	// StopWait is regent.stop_wait: how long a step of a planned stop may go without progress.
	StopWait time.Duration
	// StallTimeout is regent.stall_timeout; 0: off.
	StallTimeout time.Duration
	// SaveLostRows is regent.save_lost_rows; 0: off.
	SaveLostRows time.Duration

	fencing Fencing        // from /config; if empty, each member's file decides
	root    *yamltree.Node // normalized
}

// Fencing returns the fencing mode of a member with the given file.
func (d Dynamic) Fencing(local *Config) Fencing {
	return cmp.Or(d.fencing, local.Regent.Fencing)
}

// ParseDynamic reads the content of /config, or of bootstrap.dcs, as leniently as Patroni does: a bad value gives its
// default and a Warning. Fractions of seconds and units are allowed. Empty raw is an empty mapping.
//
// An Error among the problems means that the configuration must not be applied. It is not a JSON mapping, or it
// asks for safety that this release can't give. The agent then keeps the last valid one, and is not promoted. The
// returned Dynamic is usable in any case.
func ParseDynamic(raw json.RawMessage) (Dynamic, []Problem) {
	if len(raw) == 0 {
		raw = json.RawMessage("{}")
	}
	t, err := parseMapping(raw)
	if err != nil {
		p := Problem{Path: "/config", Message: "can't be read: " + err.Error(), Hint: "repair it with edit-config", Severity: Error}
		return decodeDynamic(yamltree.NewMap(yamltree.Pos{})), []Problem{p}
	}
	t = normalizeDynamic(t)
	return decodeDynamic(t), checkDynamic(t, "")
}

// DynamicDefault returns the default of a number, a boolean or an enumeration of the dynamic configuration, as JSON.
func DynamicDefault(path string) string {
	k := dynamicIndex.rows[dynamicIndex.byPath[path]]
	if k.typ == tEnum {
		return `"` + k.def + `"`
	}
	return k.def
}

// Introduced returns the problems that a change adds to a dynamic configuration. An existing problem is no reason to
// refuse a change, which may be urgent. Some problems that members only warn about are an Error here, while they can
// still be corrected.
func Introduced(before, after json.RawMessage) []Problem {
	if err := yamltree.CheckSize(after, before); err != nil {
		return []Problem{{Path: "/config", Message: "would be too large: " + err.Error(), Hint: "see docs/reference/limits.md", Severity: Error}}
	}
	_, had := ParseDynamic(before)
	old := make(map[Problem]bool, len(had))
	for _, p := range had {
		old[p] = true
	}
	_, found := ParseDynamic(after)
	found = slices.DeleteFunc(found, func(p Problem) bool { return old[p] })
	for i := range found {
		if found[i].kind == unwritable {
			found[i].Severity = Error
		}
	}
	return found
}

// checkDynamic checks a normalized dynamic configuration against the table, and the rules for modes, slots and
// parameters.
func checkDynamic(t *yamltree.Node, prefix string) []Problem {
	c := checker{index: dynamicIndex, prefix: prefix, skip: func(path string) bool {
		name, ok := strings.CutPrefix(path, "postgresql.")
		return ok && strings.Contains(localOnly, " "+name+" ") // checkSharedPostgresql reports these
	}}
	c.section("", t)
	problems := append(c.problems, checkSyncMode(t, prefix)...)
	problems = append(problems, checkCrossSite(t, prefix)...)
	problems = append(problems, checkFailsafe(t, prefix)...)
	problems = append(problems, checkSlots(t, prefix)...)
	problems = append(problems, checkStandby(t, prefix)...)
	problems = append(problems, checkSharedPostgresql(t.Get("postgresql"), prefix+"postgresql")...)
	for i := range problems {
		problems[i].Path = prefix + t.AsWritten(strings.TrimPrefix(problems[i].Path, prefix))
	}
	return problems
}

// failsafeTTL is the minimum ttl in failsafe mode. All members must be asked, with retries, in the second half of the
// time until the local lease deadline (safety rule S12).
const failsafeTTL = 5 * time.Second

func checkFailsafe(t *yamltree.Node, prefix string) []Problem {
	mode := t.Get("failsafe_mode")
	d := decodeDynamic(t)
	if !d.FailsafeMode || d.TTL >= failsafeTTL {
		return nil
	}
	return []Problem{problemWith(mode, Error, prefix+"failsafe_mode",
		fmt.Sprintf("needs a ttl of at least %v, and ttl is %v: the members could not be asked in time", failsafeTTL, d.TTL),
		"raise ttl, or set failsafe_mode to false")}
}

func decodeDynamic(t *yamltree.Node) Dynamic {
	r := reader{index: dynamicIndex, tree: t}
	var ignored json.RawMessage // keep any value: a malformed one must not be taken for an empty list
	if v := t.At("ignore_slots"); !v.IsNull() {
		ignored = v.JSON()
	}
	return Dynamic{
		TTL:                   r.seconds("ttl"),
		LoopWait:              r.seconds("loop_wait"),
		RetryTimeout:          r.seconds("retry_timeout"),
		MaximumLagOnFailover:  r.number("maximum_lag_on_failover"),
		MaximumLagOnSyncnode:  r.number("maximum_lag_on_syncnode"),
		MaxTimelinesHistory:   int(min(r.number("max_timelines_history"), math.MaxInt32)),
		CheckTimeline:         r.boolean("check_timeline"),
		PrimaryStartTimeout:   r.seconds("primary_start_timeout"),
		PrimaryStopTimeout:    r.seconds("primary_stop_timeout"),
		PrimaryRaceBackoff:    r.seconds("primary_race_backoff"),
		SynchronousMode:       r.word("synchronous_mode"),
		SynchronousModeStrict: r.boolean("synchronous_mode_strict"),
		SynchronousNodeCount:  int(min(r.number("synchronous_node_count"), math.MaxInt32)),
		CrossSite:             r.crossSite(),
		SiteCascade:           r.boolean("regent.site_cascade"),
		TakeoverAfter:         r.takeoverAfter(),
		TakeoverAfterSet:      r.takeoverAfterSet(),
		FailsafeMode:          r.boolean("failsafe_mode"),
		TakeoverInFailsafe:    r.boolean("regent.takeover_in_failsafe"),
		Pause:                 r.boolean("pause"),
		StandbyCluster:        r.raw("standby_cluster"),
		Slots:                 r.raw("slots"),
		IgnoreSlots:           ignored,
		MemberSlotsTTL:        r.seconds("member_slots_ttl"),
		UseSlots:              r.boolean("postgresql.use_slots"),
		HoldConsumers:         r.boolean("manage_synchronized_standby_slots"),
		ArchiveKeepSize:       r.number("regent.archive_keep_size"),
		StopWait:              r.seconds("regent.stop_wait"),
		StallTimeout:          r.stallTimeout(),
		SaveLostRows:          r.seconds("regent.save_lost_rows"),
		fencing:               Fencing(r.word("regent.fencing")),
		root:                  t,
	}
}

// Timings are the effective ttl, loop_wait and retry_timeout.
type Timings struct {
	TTL, LoopWait, RetryTimeout time.Duration
}

// TimingRule says which rules limit the timings.
type TimingRule struct {
	// Patroni is set if a member runs Patroni. Its minimum values, and its rule loop_wait + 2·retry_timeout ≤ ttl, then
	// apply to all members (safety rule S7).
	Patroni bool
	// Store is the section's name: raft, etcd3, consul or kubernetes. It determines the minimum ttl.
	Store string
}

// Timings returns the effective timings under a rule, with a Warning for each one that had to be adjusted. /config
// itself stays as the operator wrote it.
func (d Dynamic) Timings(rule TimingRule) (Timings, []Problem) {
	t := Timings{d.TTL, d.LoopWait, d.RetryTimeout}
	asked := map[string]time.Duration{"ttl": d.TTL, "loop_wait": d.LoopWait, "retry_timeout": d.RetryTimeout}
	var problems []Problem
	adjust := func(path string, v *time.Duration, to time.Duration, why string) {
		p := problemAt(d.root.Get(path).Position(), Warning, path, fmt.Sprintf("is used as %v: %s", to.Round(time.Millisecond), why), "")
		p.Value = asked[path].String()
		problems = append(problems, p)
		*v = to
	}
	if rule.Patroni {
		t = Timings{t.TTL.Truncate(time.Second), t.LoopWait.Truncate(time.Second), t.RetryTimeout.Truncate(time.Second)}
		clampLikePatroni(&t, adjust)
		return t, problems
	}
	floor, advised, why := ttlFloor(rule.Store)
	if t.TTL < floor {
		adjust("ttl", &t.TTL, floor, why)
	} else if t.TTL < advised {
		p := problemAt(d.root.Get("ttl").Position(), Warning, "ttl", fmt.Sprintf("is below %v: %s", advised, why), "")
		p.Value = t.TTL.String()
		problems = append(problems, p)
	}
	const least = 100 * time.Millisecond
	if t.LoopWait < least {
		adjust("loop_wait", &t.LoopWait, least, "a shorter interval only adds load")
	}
	if t.RetryTimeout < least {
		adjust("retry_timeout", &t.RetryTimeout, least, "a call needs some time")
	}
	return t, problems
}

// ttlFloor returns the minimum ttl, the recommended minimum, and the reason.
func ttlFloor(store string) (floor, advised time.Duration, why string) {
	switch store {
	case "consul":
		return 20 * time.Second, 20 * time.Second, "Consul's sessions last 10 s at least, and twice that in effect"
	case "kubernetes":
		return 2 * time.Second, 10 * time.Second, "the primary stops when the API server is slow for a moment"
	case "etcd3", "etcd":
		return 2 * time.Second, 5 * time.Second, "the primary stops when etcd changes its leader"
	default:
		return time.Second, 2 * time.Second, "a short stall of a node ends its lease"
	}
}

func clampLikePatroni(t *Timings, adjust func(path string, v *time.Duration, to time.Duration, why string)) {
	for _, f := range []struct {
		path string
		v    *time.Duration
		min  time.Duration
	}{{"ttl", &t.TTL, 20 * time.Second}, {"loop_wait", &t.LoopWait, time.Second}, {"retry_timeout", &t.RetryTimeout, 3 * time.Second}} {
		if *f.v < f.min {
			adjust(f.path, f.v, f.min, "Patroni's minimum applies while a member runs Patroni")
		}
	}
	if t.LoopWait+2*t.RetryTimeout <= t.TTL {
		return
	}
	const why = "loop_wait + 2·retry_timeout must not exceed ttl while a member is a Patroni"
	if rest := t.TTL - 2*t.RetryTimeout; rest >= time.Second {
		adjust("loop_wait", &t.LoopWait, rest, why)
		return
	}
	if t.LoopWait != time.Second {
		adjust("loop_wait", &t.LoopWait, time.Second, why)
	}
	adjust("retry_timeout", &t.RetryTimeout, ((t.TTL - time.Second) / 2).Truncate(time.Second), why)
}

// stallTimeout returns regent.stall_timeout. Unless it is off, it is at least a second, so that a brief delay doesn't
// count as a failure.
func (r reader) stallTimeout() time.Duration {
	if d := r.seconds("regent.stall_timeout"); d > 0 {
		return max(d, time.Second)
	}
	return 0
}
