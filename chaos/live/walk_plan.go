package live

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/sandbox"
)

// stride is how many consecutive sequences of a plan have the same cluster size. Each change of size needs a new
// cluster.
const stride = 12

// Walk plays these sequences, or all sensible ones, in the order of the seed. It goes on after a failure, on a new cluster.
// With part and parts it plays only every partsth sequence, so that each part has some of every kind.
func Walk(ctx context.Context, o Series, sequences []string, part, parts int) (Report, error) {
	plan, err := o.walks(sequences)
	if err != nil {
		return Report{}, err
	}
	if o.Seed != 0 {
		rand.New(rand.NewPCG(o.Seed, 0)).Shuffle(len(plan), func(i, j int) { plan[i], plan[j] = plan[j], plan[i] })
	}
	return o.record(ctx, func(r *recorder) error {
		for i := part - 1; i < len(plan) && o.goesOn(ctx, r); i += parts {
			r.play(ctx, pair{plan[i], plan[i].labOn(o.Store)})
		}
		return nil
	})
}

// walks returns the scripts of these sequences. Without any it returns all sensible ones, for both sizes unless Members is set.
func (o Series) walks(sequences []string) (plan []*Script, err error) {
	left := map[int][]string{2: forTwoMembers(o.Store), 3: forThreeMembers(o.Store)}
	switch {
	case o.Members != 0 && left[o.Members] == nil:
		return nil, fmt.Errorf("a walk has 2 or 3 members, not %d", o.Members)
	case len(sequences) > 0:
		left = map[int][]string{cmp.Or(o.Members, 2): sequences}
	case o.Members != 0:
		left = map[int][]string{o.Members: left[o.Members]}
	}
	for size := 2; len(left[2])+len(left[3]) > 0; size = 5 - size {
		n := min(stride, len(left[size]))
		for _, text := range left[size][:n] {
			if _, err := parseWalk(text, size, o.Store); err != nil {
				return nil, err
			}
			name := fmt.Sprintf("--members %d '%s'", size, text) // the arguments that play it again
			s, err := Compose(name, fmt.Sprintf("members %d; allow lost rows; walk %q within 2h", size, text))
			if err != nil {
				return nil, err
			}
			plan = append(plan, s)
		}
		left[size] = left[size][n:]
	}
	return plan, nil
}

// forTwoMembers returns the sequences for two members.
func forTwoMembers(store sandbox.StoreKind) []string {
	var out []string
	add := func(format string, args ...any) {
		if text := fmt.Sprintf(format, args...); !slices.Contains(out, text) {
			out = append(out, text)
		}
	}
	// Each member goes down once and comes up again: in every order, with and without hasty, and for several pairs of ways
	// to go down.
	for _, ways := range []string{"tt", "KK", "tK", "Kt", "kk"} {
		for _, mode := range []string{"", "hasty "} {
			for _, order := range []string{
				"1:A s:A 2:B s:B", "1:A 2:B s:A s:B", "1:A 2:B s:B s:A", "2:B 1:A s:A s:B", "2:B 1:A s:B s:A", "2:B s:B 1:A s:A",
			} {
				add("%s%s", mode, strings.NewReplacer("1", ways[:1], "2", ways[1:]).Replace(order))
			}
		}
	}
	for _, way := range []string{"t", "K"} {
		for _, back := range []string{"s:A s:B", "s:B s:A", "s:B w:6 s:A", "s:A+B"} {
			add("%s:A+B %s", way, back)
		}
	}
	// Something happens while the replica is down, and then the leader stops.
	for _, way := range []string{"t", "K"} {
		for _, thing := range append([]string{"big", "par", "re:A", "p:A"}, losses(store)...) {
			for _, rest := range []string{"s:B t:A s:A", "hasty s:B t:A s:A", "t:A s:B s:A"} {
				add("%s:B %s %s", way, thing, rest)
			}
		}
	}
	for _, way := range []string{"t", "K"} { // the operator forces a failover that loses the other member's rows
		add("%s:A %s:B s:A fo:A s:B", way, way)
		add("%s:B %s:A s:B fo:B s:A", way, way)
	}
	things := []string{"sw:R", "fo:R", "re:L", "p:L", "ri:R", "par", "big"}
	for _, first := range things {
		for _, second := range things {
			if first != second {
				add("%s %s t:L", first, second)
			}
		}
	}
	for _, thing := range []string{"t:A s:A", "K:A s:A", "K:A+B s:A+B", "t:A t:B s:B s:A", "p:A", "re:A", "sw:B"} {
		add("pause %s resume", thing)
	}
	if store != sandbox.RaftStore {
		for _, thing := range []string{"t:A s:A", "K:A s:A", "t:B s:B", "t:A+B s:B s:A", "p:A"} {
			add("ds %s du", thing)
		}
	}
	return out
}

// losses returns the steps that lose a store's contents.
func losses(store sandbox.StoreKind) []string {
	if store == sandbox.RaftStore {
		return nil
	}
	return []string{"dx", "dn", "do"}
}

// forThreeMembers returns the sequences for three members.
func forThreeMembers(store sandbox.StoreKind) []string {
	var out []string
	all, orders := []string{"A", "B", "C"}, []string{"ABC", "ACB", "BAC", "BCA", "CAB", "CBA"}
	// Rolling restarts in every order, with and without hasty.
	for _, order := range orders {
		for _, mode := range []string{"", "hasty "} {
			out = append(out, fmt.Sprintf("%st:%c s:%[2]c t:%c s:%[3]c t:%c s:%[4]c", mode, order[0], order[1], order[2]))
		}
	}
	// All go down, in every order, and come up again, in every order.
	for _, down := range orders {
		for _, up := range orders {
			out = append(out, fmt.Sprintf("t:%c t:%c t:%c s:%c s:%c s:%c", down[0], down[1], down[2], up[0], up[1], up[2]))
		}
	}
	// One member is down, and then the other two go down at once.
	for _, way := range []string{"t:%s t:%s", "t:%s K:%s", "K:%s K:%s"} {
		for i, away := range all {
			others := slices.Delete(slices.Clone(all), i, i+1)
			both := strings.Join(others, "+")
			for _, back := range []string{"s:A+B+C", "s:" + away + " s:" + both, "s:" + both + " s:" + away,
				"s:" + others[1] + " s:" + away + " s:" + others[0]} {
				out = append(out, fmt.Sprintf(way, away, both)+" "+back)
			}
		}
	}
	for _, thing := range []string{"sw:R", "par re:L", "big", "ri:R"} {
		out = append(out, "t:C "+thing+" t:L s:C s:A+B", "K:L "+thing+" s:A+B+C")
	}
	for _, thing := range losses(store) { // afterwards, all agents are restarted
		out = append(out, "t:C "+thing+" s:C t:A+B s:A+B", "t:A+B+C "+thing+" s:C s:A+B", thing+" t:A s:A t:B+C s:B+C")
	}
	return out
}
