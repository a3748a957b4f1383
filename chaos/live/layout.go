package live

import (
	"context"
	"fmt"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// Layout says how a cluster is spread over sites. Empty means that it has no sites.
type Layout string

// The layouts. A store with servers has one in each of the three sites, and then there is no witness.
const (
	TwoSites   Layout = "2+2+witness"
	ThreeSites Layout = "1+1+1"
)

// Layouts lists all layouts.
func Layouts() []Layout { return []Layout{TwoSites, ThreeSites} }

func (l Layout) members() int {
	if l == TwoSites {
		return 4
	}
	return usualMembers
}

// sites returns the site of each host, or nil without a layout.
func (l Layout) sites(k sandbox.StoreKind) testbed.Sites {
	var s testbed.Sites
	switch l {
	case TwoSites:
		s = testbed.Sites{"n1": "east", "n2": "east", "n3": "west", "n4": "west"}
	case ThreeSites:
		s = testbed.Sites{"n1": "east", "n2": "west", "n3": "north"}
	default:
		return nil
	}
	if k != sandbox.RaftStore {
		s["s1"], s["s2"], s["s3"] = "east", "west", "north"
	} else if l == TwoSites {
		s["w1"] = "north"
	}
	return s
}

// layout returns the layout that the script is played on.
func (s *Script) layout() Layout {
	if len(s.Layouts) == 0 {
		return ""
	}
	return s.Layouts[0]
}

// inEachLayout replaces each script that has layouts by one script for each of them, named SCRIPT-LAYOUT.
func inEachLayout(scripts []*Script) (out []*Script) {
	for _, s := range scripts {
		if len(s.Layouts) == 0 {
			out = append(out, s)
		}
		for _, l := range s.Layouts {
			one := *s
			one.Name, one.Layouts, one.Members = s.Name+"-"+string(l), []Layout{l}, l.members()
			out = append(out, &one)
		}
	}
	return out
}

// spread adds the lab's layout to the options of its cluster.
func (l *lab) spread(set *sandbox.Options) {
	if l.sites = l.key.layout.sites(l.key.store); l.sites == nil {
		return
	}
	set.Sites, set.SmallSegments = l.sites, true // a rewind copies whole segments over the link
}

// separate puts the distance between the sites, once. Until then the members are cloned and loaded at full speed.
func (l *lab) separate() error {
	if l.sites == nil || l.separated {
		return nil
	}
	l.separated = true
	distance := testbed.Distance()
	if l.o.lossless {
		distance.Loss = 0
	}
	return l.Net.Separate(l.sites, distance)
}

// together reports whether two hosts have a site, and the same one.
func (l *lab) together(a, b string) bool { return l.sites[a] != "" && l.sites[a] == l.sites[b] }

// neighboursLast moves the members of the primary's site to the end of the standbys.
func (l *lab) neighboursLast(primary *sandbox.Node, standbys []*sandbox.Node) []*sandbox.Node {
	var remote, local []*sandbox.Node
	for _, n := range standbys {
		if l.together(n.Name(), primary.Name()) {
			local = append(local, n)
		} else {
			remote = append(remote, n)
		}
	}
	return append(remote, local...)
}

// receivers returns the members that stream from n and keep up with the WAL that n has.
func (l *lab) receivers(ctx context.Context, n *sandbox.Node) (names []string, err error) {
	const position = "CASE WHEN pg_is_in_recovery() THEN pg_last_wal_receive_lsn() ELSE pg_current_wal_flush_lsn() END"
	err = n.Look(ctx, &names, fmt.Sprintf(whoKeepsUp, position), maxBehind)
	return l.onlyMembers(names), err
}
