package fsm

import (
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// stateLeaf is a field of State that is not a struct. The fields of a list's elements are leaves too. What a pointer refers to is
// compared as a whole, so only the instants in it are.
type stateLeaf struct {
	path                   string
	instant, behindPointer bool
}

var stateLeaves = func() []stateLeaf {
	all := leavesOf(reflect.TypeFor[State](), stateLeaf{}, nil)
	return slices.DeleteFunc(all, func(l stateLeaf) bool { return l.behindPointer && !l.instant })
}()

// leavesOf lists the leaves of a struct. outer are the structs that contain it. One that contains itself is entered once more.
func leavesOf(typ reflect.Type, parent stateLeaf, outer []reflect.Type) (leaves []stateLeaf) {
	for field := range typ.Fields() {
		if fieldName(field) == "" {
			continue
		}
		leaf := stateLeaf{path: strings.TrimPrefix(parent.path+"."+fieldName(field), "."), behindPointer: parent.behindPointer}
		inner, below := field.Type, leaf
		for ; slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Map, reflect.Array}, inner.Kind()); inner = inner.Elem() {
			if inner.Kind() == reflect.Pointer {
				below.behindPointer = true
			} else {
				below.path += ".*"
			}
		}
		leaf.instant = inner == reflect.TypeFor[events.Instant]()
		if field.Type.Kind() != reflect.Struct {
			leaves = append(leaves, leaf)
		}
		if inner.Kind() == reflect.Struct && !slices.Contains(outer, inner) {
			leaves = append(leaves, leavesOf(inner, below, append(outer, typ))...)
		}
	}
	return leaves
}

// fieldClass is a line of state_fields.txt.
type fieldClass struct{ idle, clock string }

func fieldClasses(t *testing.T) map[string]fieldClass {
	t.Helper()
	classes := map[string]fieldClass{}
	for line := range strings.Lines(stateFields) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		if _, twice := classes[words[0]]; twice || len(words) < 2 || len(words) > 3 {
			t.Fatalf("state_fields.txt: the line %q is malformed, or repeats a field", line)
		}
		classes[words[0]] = fieldClass{words[1], strings.Join(words[2:], "")}
	}
	return classes
}

func TestEveryFieldOfTheStateIsClassified(t *testing.T) {
	classes := fieldClasses(t)
	for _, leaf := range stateLeaves {
		class, listed := classes[leaf.path]
		delete(classes, leaf.path)
		switch {
		case !listed:
			t.Errorf("state_fields.txt lacks %s: say there whether it changes on an idle member", leaf.path)
		case class.idle != "steady" && (class.idle != "varies" || leaf.behindPointer):
			t.Errorf("state_fields.txt: %s must be steady or varies, and steady if it is behind a pointer", leaf.path)
		case leaf.instant && !slices.Contains([]string{"timer", "past", "untimed"}, class.clock):
			t.Errorf("state_fields.txt: %s is an instant, so it must be timer, past or untimed", leaf.path)
		case !leaf.instant && class.clock != "":
			t.Errorf("state_fields.txt: %s is not an instant", leaf.path)
		case varies(strings.Split(strings.ReplaceAll(leaf.path, "*", "0"), ".")) != (class.idle == "varies"):
			t.Errorf("varies doesn't say that %s is %s", leaf.path, class.idle)
		}
	}
	for path := range classes {
		t.Errorf("state_fields.txt has %s, which State doesn't", path)
	}
}

func TestAllThatAMemberRemembersHasAnEnd(t *testing.T) {
	var ended []string
	for line := range strings.Lines(stateFields) {
		if path, how, found := strings.Cut(line, " ends: "); found && strings.HasPrefix(path, "# memory.") && strings.TrimSpace(how) != "" {
			ended = append(ended, path[len("# "):]+".")
		}
	}
	unused := slices.Clone(ended)
	for _, leaf := range stateLeaves {
		covers := func(path string) bool { return strings.HasPrefix(leaf.path+".", path) }
		unused = slices.DeleteFunc(unused, covers)
		if covers("memory.") && !slices.ContainsFunc(ended, covers) {
			t.Errorf(`state_fields.txt lacks the line "# %s ends: HOW"`, leaf.path)
		}
	}
	if len(unused) > 0 {
		t.Errorf("state_fields.txt has ends for %v, which Memory lacks", unused)
	}
}

// The file has those fields of release 0.4's State that vary today.
func TestAVaryingFieldThatTheLatestReleaseLacksCountsAsAdded(t *testing.T) {
	text, err := os.ReadFile("testdata/stretch-paths-55181ff.txt")
	if err != nil {
		t.Fatal(err)
	}
	released := strings.Fields(string(text))
	for path, class := range fieldClasses(t) {
		if class.idle == "varies" && slices.Contains(released, path) == slices.Contains(addedFields, path) {
			t.Errorf("%s must be either in addedFields or, if the latest release has it, in testdata/stretch-paths-55181ff.txt", path)
		}
	}
}

// takeoverStates returns states from a simulated cluster whose members lose contact. The scripts have few heartbeats.
func takeoverStates(t *testing.T) (states []State) {
	w := syncWorld(t, 1, 2, modes{count: 1}, "30s", 3*time.Second)
	w.stepped = func(_ *node, before, after State, _ events.Entry, d Decision) {
		if !d.Fired() && !reflect.DeepEqual(before.Takeover, after.Takeover) {
			states = append(states, after)
		}
	}
	for _, n := range w.nodes {
		n.slandered = true
	}
	w.run(4*time.Second, nil)
	w.cut[[2]int{0, 1}] = true
	w.run(6*time.Second, nil)
	w.isolate(w.primary(), true)
	w.run(5*time.Second, nil)
	return states
}

// checkTimers checks the instants of state_fields.txt against the states of the scripts, and those of a takeover.
func checkTimers(t *testing.T, scripted []State) {
	t.Helper()
	classes, m, simulated := fieldClasses(t), New(), takeoverStates(t)
	states := slices.Concat(simulated, scripted)
	for path, class := range classes {
		if class.clock == "timer" && !slices.ContainsFunc(states, func(s State) bool { return setsDeadline(s, path) }) {
			t.Errorf("%s sets no deadline in any of the states: add it to deadlines, or a script that gets there", path)
		}
	}
	told := map[string]bool{}
	for _, s := range slices.Concat(simulated, representatives(scripted)) {
		what, causes := beforeTheTimer(m, s)
		if what != "" && !told[what] && !slices.ContainsFunc(causes, func(path string) bool { return classes[path].clock == "untimed" }) {
			told[what] = true
			t.Errorf("after %s, time alone leads to %s before the timer %s fires: deadlines lacks one of %v",
				s.Last.Reason.Rule, what, s.Timer.Name, causes)
		}
	}
}

// withInstants returns a copy of the state in which each instant at the path is changed.
func withInstants(s State, path string, change func(events.Instant) events.Instant) State {
	var walk func(v reflect.Value, path []string)
	walk = func(v reflect.Value, path []string) {
		switch v.Kind() {
		case reflect.Struct:
			for i := range v.NumField() {
				if fieldName(v.Type().Field(i)) == path[0] {
					walk(v.Field(i), path[1:])
				}
			}
		case reflect.Pointer:
			if !v.IsNil() {
				own := reflect.New(v.Type().Elem())
				own.Elem().Set(v.Elem())
				v.Set(own)
				walk(own.Elem(), path)
			}
		case reflect.Slice:
			v.Set(reflect.AppendSlice(reflect.Zero(v.Type()), v))
			for i := range v.Len() {
				walk(v.Index(i), path[min(1, len(path)):])
			}
		default:
			v.SetInt(int64(change(events.Instant(v.Int()))))
		}
	}
	walk(reflect.ValueOf(&s).Elem(), strings.Split(path, "."))
	return s
}

// setsDeadline reports whether one of the state's deadlines moves with the instant at the path.
func setsDeadline(s State, path string) bool {
	const nudge = 7
	for _, at := range []events.Instant{s.Now - 1000, s.Now.Add(time.Hour)} {
		early := withInstants(s, path, func(events.Instant) events.Instant { return at })
		late := withInstants(s, path, func(events.Instant) events.Instant { return at + nudge })
		moved := late.deadlines()
		for i, d := range early.deadlines() {
			if i < len(moved) && moved[i].At == d.At+nudge {
				return true
			}
		}
	}
	return false
}

// idleStep lets time pass, and returns the rule that then decides and the actions other than the timer.
func idleStep(m *Machine, s State, by time.Duration) (State, []string) {
	next, d := m.Step(s, events.Entry{Seq: s.Seq + 1, At: s.Now.Add(by), Wall: s.Wall + int64(by), Event: events.TimerFired{}})
	work := []string{d.Reason.Rule}
	for _, o := range d.Actions {
		if o.Upkeep.Rule != "" {
			work = append(work, o.Upkeep.Rule+":"+o.Action.Kind())
		} else if _, timer := o.Action.(SetTimer); !timer {
			work = append(work, d.Reason.Rule+":"+o.Action.Kind())
		}
	}
	return next, work
}

// beforeTheTimer returns the first rule or action that mere time brings about before the timer fires, or "". It also names the
// instants that cause it: those with which it doesn't happen if they move along with the clock.
func beforeTheTimer(m *Machine, s State) (what string, causes []string) {
	s, _ = idleStep(m, s, 0)
	if s.Timer.At <= s.Now || s.Last.Fired() {
		return "", nil
	}
	wait := s.Timer.At.Sub(s.Now) - 1
	_, now := idleStep(m, s, 0)
	_, later := idleStep(m, s, wait)
	i := slices.IndexFunc(later, func(work string) bool { return !slices.Contains(now, work) })
	if i < 0 {
		return "", nil
	}
	for _, leaf := range stateLeaves {
		if !leaf.instant || leaf.path == "now" {
			continue
		}
		moved := withInstants(s, leaf.path, func(at events.Instant) events.Instant { return at.Add(wait * time.Duration(min(at, 1))) })
		if _, work := idleStep(m, moved, wait); !slices.Contains(work, later[i]) {
			causes = append(causes, leaf.path)
		}
	}
	return later[i], causes
}

func TestAWaitEndsWithItsTimer(t *testing.T) {
	const since, ttl = events.Instant(time.Hour), 30 * time.Second
	for name, c := range map[string]struct {
		change func(*State)
		after  time.Duration
	}{
		"start": {func(s *State) { s.Requests = []Request{{Kind: "start", At: since, Timeout: time.Second}} }, time.Second},
		"restore": {func(s *State) {
			s.Memory.Free, s.Settings.Restores, s.Postgres.State.Data.Content = since, true, events.DataEmpty
		}, ttl},
		"lease_over": {func(s *State) { s.Phase, s.Holder.Revision = Demoting, 1 }, events.Belief(ttl)},
	} {
		s := State{Phase: Joining, Postgres: Postgres{Known: true}, Lease: Lease{ID: "L", Leads: true, Sent: since, TTL: ttl, Trust: ttl}}
		s.Settings.TTL = ttl
		isIt := func(d SetTimer) bool { return d.Name == name }
		if slices.ContainsFunc(s.deadlines(), isIt) {
			t.Errorf("%s is set without a wait", name)
		}
		c.change(&s)
		if !slices.Contains(s.deadlines(), SetTimer{name, since.Add(c.after)}) {
			t.Errorf("%s is not due after %s: %v", name, c.after, s.deadlines())
		}
	}
}
