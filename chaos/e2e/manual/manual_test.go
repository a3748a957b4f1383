package manual

import (
	"flag"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

var (
	follow = flag.String("follow", "", "the pages that are followed, in this order; by default the tours")
	mend   = flag.Bool("mend", false, "where a page is wrong, say so, wait until it is written again, and go on there")
	dist   = flag.String("dist", "", "install the packages in this directory (an absolute path) instead of building them")
	show   = flag.Bool("show", false, "print what each command says, as a reader would see it")
)

// tours lists the documentation tests, each a sequence of pages and parts of pages. Each starts with fresh hosts and
// should take about a minute.
var tours = []string{
	"install connect hosts#replace-a-dead-host hosts#change-a-password",
	"install backup#make-and-list-backups backup#schedule-and-retention restore#..a-delayed-replica",
	"install operate#..callbacks",
	servers + "#install-etcd by-hand#a-cluster-on-etcd",
	"install upgrade",
	servers + "#install-consul by-hand#a-cluster-on-consul",
	"install disaster",
	byHand + servers + "#install-etcd by-hand-operate#migrate-to-another-dcs",
	"by-hand#a-witness",
	"install synchronous slots",
	byHand + "by-hand#a-standby-cluster.. standby-cluster#swap-the-roles-of-two-clusters",
	twoSites + "upgrade standby-cluster#upgrade-a-standby-cluster",
	"install sites",
	"install backup#verification",
	"install backup#move-the-backups backup#rehearse-a-restore",
	"install security monitor operate#callbacks restore#a-delayed-replica",
	"install import databases hosts#uninstall",
	// After a restart, each member needs the new passwords.
	byHand + "by-hand-operate#add-a-member by-hand-operate#remove-a-member by-hand-operate#change-the-database-passwords " +
		"upgrade#minor-upgrade-of-postgresql",
	withBackups + "by-hand-operate#prometheus monitor#prometheus-and-grafana by-hand-operate#replace-a-dead-host " +
		"backup#make-and-list-backups",
	"install hosts#change-a-setting hosts#change-an-option hosts#renew-the-certificates hosts#patch-and-reboot-the-hosts " +
		"hosts#check-for-differences",
	joined + bundles + "#change-the-plan " + bundles + "#add-a-host " + bundles + "#remove-a-host " + bundles + "#replace-a-dead-host",
	joined + bundles + "#change-a-password " + bundles + "#replace-the-certificate-authority",
	"install#1-packages " + bundles + "#with-ansible",
	"by-hand#..adopt-a-running-postgresql backup#make-and-list-backups restore#verify-the-backup",
	"by-hand#1-packages by-hand#certificates by-hand#the-file by-hand#3-start by-hand#the-first-backup backup#make-and-list-backups",
	twoSites + drill,
	twoSites + drill + "#prepare " + drill + "#lose-the-first-site " + drill + "#the-first-site-returns " +
		drill + "#demote-the-first-site " + drill + "#swap-the-roles-back",
}

const (
	// byHand is a cluster with the smallest file: without TLS or backups.
	byHand      = "by-hand#1-packages by-hand#2-the-configuration-file by-hand#3-start "
	withBackups = byHand + "by-hand-operate#backups-with-pgbackrest..backups-with-barman "
	connected   = "install#1-packages install#2-plan-the-cluster install#3-apply-the-plan install#4-connect "
	twoSites    = connected + "standby-cluster#create-a-standby-cluster "
	// joined is a cluster whose bundles were carried by hand.
	joined = "install#1-packages " + bundles + "#create-a-cluster "
)

// fixedTours is how many of the tours, from the first on, a plain `go test` follows.
const fixedTours = 3

// long skips a slow test under -short.
func long(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("takes a minute or more")
	}
}

// A user who follows the manual from its first page has a cluster that does what the pages say.
func TestTheManualIsFollowed(t *testing.T) {
	long(t)
	chosen := tours
	if *follow != "" {
		chosen = []string{*follow}
	}
	for i, tour := range chosen {
		t.Run(strings.NewReplacer(" ", "-", "reference/", "").Replace(tour), func(t *testing.T) {
			if i >= fixedTours {
				testset.OnlyAll(t)
			}
			n := newNetwork(t)
			n.play(tour)
		})
	}
}
