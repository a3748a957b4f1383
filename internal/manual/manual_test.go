package manual

import (
	"flag"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/turns"
)

var (
	follow = flag.String("follow", "", "the pages that are followed, in this order; by default those whose turn it is")
	mend   = flag.Bool("mend", false, "where a page is wrong, say so, wait until it is written again, and go on there")
	show   = flag.Bool("show", false, "print what each command says, as a reader would see it")
)

// tours are ways through the manual, by pages and parts of pages. Each begins with nothing, and should take about a minute.
var tours = []string{
	"install connect monitor operate#replace-a-dead-machine",
	"install backup",
	"stores#install-etcd stores#begin-a-cluster-on-etcd",
	"install operate",
	"install upgrade",
	"stores#install-consul stores#begin-a-cluster-on-consul",
	"install disaster",
	"install stores#install-etcd stores#move-a-running-cluster-to-another-store",
	"stores#two-machines-and-a-witness",
	"install synchronous slots",
	"install standby-cluster",
}

// long are the other tests that take as long as a tour.
var long = []string{"TestPackages", "TestTheWayFromPatroni", "TestGoInstall", "TestContainerFile"}

// turn tells whether a tour or a long test is played today. Each day has one of them.
func turn(t *testing.T, name string) bool {
	t.Helper()
	if testing.Short() {
		t.Skip("takes a minute or more")
	}
	all := slices.Concat(tours, long)
	if !slices.Contains(all, name) {
		t.Fatalf("%s would never have its turn", name)
	}
	return turns.Mine(t, name, slices.Index(all, name), len(all))
}

// A user who follows the manual from its first page has a cluster that does what the pages say.
func TestTheManualIsFollowed(t *testing.T) {
	for i, tour := range tours {
		switch {
		case *follow != "" && i == 0:
			tour = *follow
		case *follow != "" || !turn(t, tour):
			continue
		}
		t.Run(strings.ReplaceAll(tour, " ", "-"), func(t *testing.T) {
			n := newNetwork(t)
			for _, name := range strings.Fields(tour) {
				n.play(name)
			}
		})
	}
}
