package live

import (
	"cmp"
	"slices"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/internal/sandbox"
)

// figureVerbs returns the limits on what the judge measures over the whole script. Their position in the script does
// not matter.
func figureVerbs() []Verb {
	docs := map[judge.Figure]string{
		judge.Outage: "The longest time from one acknowledged insert to the next.",
		judge.Lost:   "Acknowledged rows that are missing at the end. Without `allow lost rows`, any loss fails the script.",
		judge.Failed: "Inserts that were not acknowledged, because the connection broke or the server refused them.",
		judge.Two: "How long two members were out of recovery at once, polled at 100 Hz or more. Without `allow two primaries`, any such " +
			"time fails the script.",
		judge.Streaming: "The time from the first `do` until all members stream and keep streaming.",
		judge.AsPrimary: "The time from the first to the last poll that saw the member as primary.",
		judge.Noticed:   "The time from `stop postgres` or `crash postgres` ending the server until its agent journals that.",
	}
	var out []Verb
	for _, f := range judge.Figures() {
		what, unit := string(f), "SPAN"
		if f == judge.AsPrimary || f == judge.Noticed {
			what += " of NODE"
		}
		if f.Count() {
			unit = "COUNT"
		}
		for _, side := range []string{" at most ", " at least "} {
			atLeast := side == " at least "
			if atLeast && f != judge.Outage && f != judge.Two {
				continue
			}
			out = append(out, Verb{Form: what + side + unit, Doc: docs[f], Ours: f == judge.Noticed, bound: func(c call) judge.Bound {
				b := judge.Bound{Figure: f, AtLeast: atLeast, Value: cmp.Or(int64(c.count), int64(c.span))}
				if c.node != nil {
					b.Node = c.node.Name()
				}
				return b
			}})
		}
	}
	return append(out,
		Verb{Form: "lost rows", allow: func(r *run) { r.mayLose = true },
			Doc: "Asynchronous replication may lose acknowledged rows in this scenario. Has no effect in synchronous mode."},
		Verb{Form: "two primaries", allow: func(r *run) { r.mayBeTwo = true },
			Doc: "Two primaries are expected in this scenario. The duration is still measured, and `expect` can limit it."},
	)
}

// needs returns the capabilities that the script's steps need.
func (s *Script) needs() []Need {
	var out []Need
	if len(s.Layouts) > 0 {
		out = append(out, Sites)
	}
	if s.Names {
		out = append(out, Names)
	}
	if s.Servers {
		out = append(out, Servers)
	}
	for _, st := range s.Steps {
		if n := st.verb.Needs; n != NoNeed && !slices.Contains(out, n) {
			out = append(out, n)
		}
	}
	return out
}

// labOn returns the kind of cluster that the script needs on that store.
func (s *Script) labOn(k sandbox.StoreKind) labKey {
	key := labKey{store: k, program: sandbox.Regent, fencing: s.Fencing, members: s.Members, disks: s.disks(), layout: s.layout()}
	key.volumes, key.quiet = slices.Contains(s.needs(), Volumes), slices.Contains(s.needs(), quiet)
	key.names, key.tls = slices.Contains(s.needs(), Names), s.TLS || slices.Contains(s.needs(), TLS)
	key.sync = s.disturbs() && slices.Contains(s.Settings, synchronous)
	key.longLease = slices.Contains(s.Settings, "regent.takeover_in_failsafe=true")
	key.calm = key.sync || s.disturbs() && s.BreaksALink()
	switch {
	case k == sandbox.RaftStore:
	case slices.Contains(s.needs(), Servers), key.layout != "":
		key.servers = 3
	default:
		key.servers = 1
	}
	return key
}
