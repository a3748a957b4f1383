package setups

import (
	_ "embed"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/dcs/consul/consultest"
	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

var (
	seeds   = flag.String("seeds", "1", "draw a set-up from each of these comma-separated `numbers`")
	but     = flag.String("but", "", "change each set-up by these comma-separated `dimension=value` pairs")
	patroni = flag.String("patroni", "", "run this `executable` as the agents, as a control")
)

func TestMain(m *testing.M) {
	build := []string{"./cmd/regent", "./cmd/regent-keeper"}
	if path, err := consultest.Find(); err == nil {
		build = append(build, path)
	}
	if path, err := etcdtest.Find(etcdtest.V37); err == nil {
		build = append(build, path)
	}
	pgtest.MainIn(m, testbed.Run, build...)
}

type dimension struct {
	name   string
	values []string
}

// dimensions are in the order of the columns of testdata/setups.txt.
var dimensions = []dimension{
	{"timings", []string{"default", "install", "long"}},
	{"store", []string{"raft", "etcd3", "consul"}},
	{"members", []string{"1", "2", "3"}},
	{"mode", []string{"async", "on", "strict", "quorum"}},
	{"failsafe", []string{"off", "on"}},
	{"slots", []string{"off", "on"}},
	{"watchdog", []string{"none", "required"}},
	{"logins", []string{"open", "peer", "pgpass", "certs"}},
	{"rest", []string{"plain", "tls"}},
	{"rewind", []string{"off", "superuser", "role", "remove"}},
	{"layout", []string{"plain", "debian", "volumes"}},
	{"archive", []string{"none", "pgbackrest"}},
	{"postgres", []string{"13", "14", "15", "newest"}},
	{"language", []string{"english", "german"}},
}

// setup has a value for each dimension.
type setup map[string]string

func (s setup) String() string {
	var pairs []string
	for _, d := range dimensions {
		pairs = append(pairs, d.name+"="+s[d.name])
	}
	return strings.Join(pairs, ",")
}

func (s setup) set(t *testing.T, name, value string) {
	t.Helper()
	if !slices.ContainsFunc(dimensions, func(d dimension) bool { return d.name == name && slices.Contains(d.values, value) }) {
		t.Fatalf("%s=%s is not in %v", name, value, dimensions)
	}
	s[name] = value
}

//go:embed testdata/setups.txt
var list string

func listed(t *testing.T) (all []setup) {
	t.Helper()
	for i, line := range slices.Collect(strings.Lines(list))[1:] {
		cells, s := strings.Fields(line), setup{}
		if len(cells) != 1+len(dimensions) || cells[0] != number(i) {
			t.Fatalf("want the number %s and %d values: %s", number(i), len(dimensions), line)
		}
		for column, d := range dimensions {
			s.set(t, d.name, cells[1+column])
		}
		all = append(all, s)
	}
	return all
}

func number(index int) string { return fmt.Sprintf("%02d", index+1) }

// drawn seldom returns a single member, because half of the story needs a standby.
func drawn(seed uint64) setup {
	dice, s := rand.New(rand.NewPCG(seed, 0)), setup{}
	for _, d := range dimensions {
		s[d.name] = d.values[dice.IntN(len(d.values))]
	}
	if s["members"] == "1" {
		s["members"] = strconv.Itoa(1 + dice.IntN(3))
	}
	return s
}

func TestAListedSetup(t *testing.T) {
	for i, s := range listed(t) {
		t.Run(number(i), func(t *testing.T) { play(t, s) })
	}
}

func TestADrawnSetup(t *testing.T) {
	for name := range strings.SplitSeq(*seeds, ",") {
		seed, err := strconv.ParseUint(name, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		t.Run(name, func(t *testing.T) { play(t, drawn(seed)) })
	}
}

// A single member counts only for its own pairs, because most settings have no effect without a standby.
func TestTheListCoversEveryPairOfValues(t *testing.T) {
	all := listed(t)
	for i, a := range dimensions {
		for _, b := range dimensions[:i] {
			seen := map[[2]string]bool{}
			for _, s := range all {
				if s["members"] != "1" || a.name == "members" || b.name == "members" {
					seen[[2]string{s[a.name], s[b.name]}] = true
				}
			}
			if len(seen) != len(a.values)*len(b.values) {
				t.Errorf("%s and %s occur only as %v", a.name, b.name, seen)
			}
		}
	}
}
