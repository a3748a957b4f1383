package judge

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/pgregent/regent/internal/sandbox/workload"
)

const (
	// NotLinear means that no order of the operations on a list explains the primaries' answers.
	NotLinear Kind = "not linearizable"
	// StrangeRead means that an answer has a value that was never appended, or has a value twice. At a replica it also
	// means an answer that is not an earlier state of the list.
	StrangeRead Kind = "strange read"
)

// orderTimeout limits the search for a valid order of one list's operations.
const orderTimeout = 20 * time.Second

// judgeLists checks that the operations on each list are linearizable (Herlihy and Wing 1990). It applies in modes that
// lose no acknowledged write.
//
// An append with an unknown outcome is removed from every answer. PostgreSQL makes a transaction visible when its wait
// for a standby is interrupted, and a failover may then undo it. Its client never got an acknowledgement.
//
// Replicas may return stale data, but never older data than before on the same connection. A primary that was frozen
// past its lease may return stale data for MaxThaw. A primary that was replaced by an early takeover may do so until
// its lease would have ended.
func (v *Verdict) judgeLists(e Evidence) {
	byKey := map[int64][]workload.ListOp{}
	for _, op := range e.Lists {
		byKey[op.Key] = append(byKey[op.Key], op)
	}
	v.Lists, v.Questions = len(byKey), len(e.Lists)
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		l := list{key: key, freezes: e.Freezes, takeovers: e.Takeovers}
		for _, x := range l.judge(byKey[key]) {
			v.violate(x.Kind, "%s (%s)", x.Text, e.Fault)
		}
	}
}

// list is the history of one list.
type list struct {
	key       int64
	freezes   []workload.Freeze
	takeovers []Takeover
	// attempted holds every value that a client tried to append. True means acknowledged.
	attempted map[int64]bool
}

func (l *list) judge(ops []workload.ListOp) (found []Violation) {
	l.attempted = map[int64]bool{}
	for _, op := range ops {
		if op.Append != 0 {
			l.attempted[op.Append] = !op.Unknown
		}
	}
	var primaries, replicas []workload.ListOp
	longest := []int64{}
	for _, op := range ops {
		if op.Unknown {
			continue
		}
		if strange := l.strange(op); strange != "" {
			return []Violation{{StrangeRead, strange}}
		}
		op.Values = l.acknowledged(op.Values)
		switch {
		case op.Replica:
			replicas = append(replicas, op)
		case op.Append == 0 && (l.thawing(op) || l.deposed(op)):
		default:
			primaries = append(primaries, op)
			if len(op.Values) > len(longest) {
				longest = op.Values
			}
		}
	}
	if text := l.backwards(replicas, longest); text != "" {
		found = append(found, Violation{StrangeRead, text})
	}
	if text := l.disorder(primaries); text != "" {
		found = append(found, Violation{NotLinear, text})
	}
	return found
}

// strange describes what makes an answer impossible, regardless of the other operations.
func (l *list) strange(op workload.ListOp) string {
	seen := map[int64]bool{}
	for _, value := range op.Values {
		if _, ok := l.attempted[value]; !ok {
			return fmt.Sprintf("list %d at %s has %d at %s, which nobody appended", l.key, op.Node, value, ms(op.Answered))
		}
		if seen[value] {
			return fmt.Sprintf("list %d at %s has %d twice at %s", l.key, op.Node, value, ms(op.Answered))
		}
		seen[value] = true
	}
	return ""
}

func (l *list) acknowledged(values []int64) []int64 {
	return slices.DeleteFunc(slices.Clone(values), func(value int64) bool { return !l.attempted[value] })
}

// thawing reports whether the member answered during or right after a freeze.
func (l *list) thawing(op workload.ListOp) bool {
	return slices.ContainsFunc(l.freezes, func(f workload.Freeze) bool {
		return f.Node == op.Node && op.Answered >= f.From && op.Sent <= f.To+MaxThaw
	})
}

// backwards describes a replica's answer that is not an earlier state of the list, or is older than a previous answer
// on the same connection.
func (l *list) backwards(replicas []workload.ListOp, longest []int64) string {
	seen := map[int]int{}
	for _, op := range replicas {
		n := len(op.Values)
		if n > len(longest) || !slices.Equal(op.Values, longest[:n]) {
			return fmt.Sprintf("list %d at the replica %s was %v at %s, and never so at a primary, where it became %v",
				l.key, op.Node, op.Values, ms(op.Answered), longest)
		}
		if n < seen[op.Conn] {
			return fmt.Sprintf("list %d at the replica %s had %d values at %s, fewer than before over the same connection",
				l.key, op.Node, n, ms(op.Answered))
		}
		seen[op.Conn] = n
	}
	return ""
}

// disorder returns a message if no order of the operations explains the answers.
func (l *list) disorder(primaries []workload.ListOp) string {
	clients := map[int]int{} // porcupine wants them to count from 0
	var ops []porcupine.Operation
	for _, op := range primaries {
		if _, ok := clients[op.Client]; !ok {
			clients[op.Client] = len(clients)
		}
		ops = append(ops, porcupine.Operation{
			ClientId: clients[op.Client], Input: op.Append, Output: op.Values, Call: int64(op.Sent), Return: int64(op.Answered),
		})
	}
	switch porcupine.CheckOperationsTimeout(listModel(), ops, orderTimeout) {
	case porcupine.Ok:
		return ""
	case porcupine.Unknown:
		return fmt.Sprintf("list %d: no order of its %d questions was found in %s", l.key, len(ops), orderTimeout)
	default:
		return fmt.Sprintf("list %d: no order explains its %d answers; the last is %v", l.key, len(ops), primaries[len(primaries)-1].Values)
	}
}

// listModel models a list. The state is its contents. The input is the value to append, or 0 for a read.
func listModel() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return []int64(nil) },
		Step: func(before, input, output any) (bool, any) {
			state, _ := before.([]int64)
			value, _ := input.(int64)
			shown, _ := output.([]int64)
			if value != 0 {
				state = append(slices.Clip(state), value)
			}
			return slices.Equal(state, shown), state
		},
		Equal: func(a, b any) bool {
			x, _ := a.([]int64)
			y, _ := b.([]int64)
			return slices.Equal(x, y)
		},
	}
}
