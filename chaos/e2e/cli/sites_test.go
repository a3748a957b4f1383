package cli

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
)

// Members get their sites by a reload. A switchover to a site then passes over the standby in the leader's own.
func TestSwitchoverToASite(t *testing.T) {
	testcluster.Parallel(t)
	l := startWith(t, unhurried(3))
	first, near, far := l.Leader, l.Standbys()[0], l.Standbys()[1]
	l.dialogue("", 1, "No candidates found to switchover to in site west", "switchover", "--site", "west", "--force")
	for n, site := range map[*sandbox.Node]string{first: "east", near: "east", far: "west"} {
		text, err := os.ReadFile(n.ConfigFile())
		l.Must(err)
		l.Must(os.WriteFile(n.ConfigFile(), append(text, "\nsite: "+site+"\n"...), 0o600))
		l.regent("Reload request received", "reload", "demo", n.Name(), "--force")
	}
	bySite := regexp.MustCompile(`(?s)\| Site \| Member .*\| east \|.*\| east \|.*\| west \| ` + far.Name())
	l.Await("list shows the sites", func() bool { return bySite.MatchString(l.regent("", "list")) })
	if site := l.member(far)["site"]; site != "west" {
		t.Errorf("GET /patroni has the site %v", site)
	}
	l.Await("the dry run chooses the member in west", func() bool {
		out, _ := l.typed(first, "", "switchover", "--site", "west", "--dry-run")
		return strings.Contains(out, "would hand over to "+far.Name()) && strings.Contains(out, near.Name()+" is not in site west")
	})

	l.regent(`Successfully switched over to "`+far.Name()+`"`, "switchover", "--site", "west", "--force")
	l.Whole()
	if l.Leader != far {
		t.Fatalf("%s is the primary", l.Leader.Name())
	}
	l.dialogue("", 1, "No candidates found to switchover to in site west", "switchover", "--site", "west", "--force")
}
