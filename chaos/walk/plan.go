package walk

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/sandbox"
)

// Stretch is a sequence together with the size of its cluster.
type Stretch struct {
	Members  int
	Sequence Sequence
}

// stride is how many consecutive sequences of a plan have the same cluster size. Each change of size needs a new
// cluster.
const stride = 12

// Plan lists all sensible sequences on a store for clusters of two and three members, or of one size
// only, always in the same order.
func Plan(store sandbox.StoreKind, members int) ([]Stretch, error) {
	texts := map[int][]string{2: forTwoMembers(store), 3: forThreeMembers(store)}
	left := map[int][]Stretch{}
	for size, all := range texts {
		if members != 0 && members != size {
			continue
		}
		for _, text := range all {
			s, err := Parse(text, size, store)
			if err != nil {
				return nil, err
			}
			left[size] = append(left[size], Stretch{size, s})
		}
	}
	var out []Stretch
	for len(left[2])+len(left[3]) > 0 {
		for size := 2; size <= 3; size++ {
			n := min(stride, len(left[size]))
			out = append(out, left[size][:n]...)
			left[size] = left[size][n:]
		}
	}
	return out, nil
}

// Slice returns part k of n of a plan, counting from 1. It takes every nth sequence, so that each part has some of
// every kind.
func Slice(plan []Stretch, k, n int) []Stretch {
	var out []Stretch
	for i, s := range plan {
		if i%n == k-1 {
			out = append(out, s)
		}
	}
	return out
}

// Shuffle puts a plan into another order, the same for the same seed.
func Shuffle(plan []Stretch, seed uint64) {
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(plan), func(i, j int) { plan[i], plan[j] = plan[j], plan[i] })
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
			for _, order := range downUpOrders([]string{"A", "B"}) {
				add("%s%s", mode, formatOrder(order, map[string]string{"A": ways[:1], "B": ways[1:]}))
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
	all := []string{"A", "B", "C"}
	// Rolling restarts in every order, with and without hasty.
	for _, order := range orders(all) {
		for _, mode := range []string{"", "hasty "} {
			var steps []string
			for _, m := range order {
				steps = append(steps, "t:"+m, "s:"+m)
			}
			out = append(out, mode+strings.Join(steps, " "))
		}
	}
	// All go down, in every order, and come up again, in every order.
	for _, down := range orders(all) {
		for _, up := range orders(all) {
			out = append(out, fmt.Sprintf("t:%s t:%s t:%s s:%s s:%s s:%s", down[0], down[1], down[2], up[0], up[1], up[2]))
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

// downUpOrders returns all orders in which each member goes down and later comes up. A member's first mention means
// down, and its second means up.
func downUpOrders(members []string) [][]string {
	var out [][]string
	var grow func(soFar []string)
	grow = func(soFar []string) {
		if len(soFar) == 2*len(members) {
			out = append(out, slices.Clone(soFar))
			return
		}
		for _, m := range members {
			mentioned := 0
			for _, x := range soFar {
				if x == m {
					mentioned++
				}
			}
			if mentioned < 2 {
				grow(append(soFar, m))
			}
		}
	}
	grow(nil)
	return out
}

// formatOrder writes such an order as a sequence. ways holds the step that takes each member down.
func formatOrder(order []string, ways map[string]string) string {
	var steps []string
	down := map[string]bool{}
	for _, m := range order {
		way := ways[m]
		if down[m] {
			way = "s"
		}
		down[m] = true
		steps = append(steps, way+":"+m)
	}
	return strings.Join(steps, " ")
}

// orders returns all permutations.
func orders(members []string) [][]string {
	if len(members) == 0 {
		return [][]string{nil}
	}
	var out [][]string
	for i, first := range members {
		for _, rest := range orders(slices.Delete(slices.Clone(members), i, i+1)) {
			out = append(out, append([]string{first}, rest...))
		}
	}
	return out
}
