package web

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kballard/go-shellquote"

	"github.com/pgregent/regent/internal/explain/story"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// onOneScreen checks that a laptop shows the timeline without scrolling, and the sites side by side.
func (b *browser) onOneScreen() {
	b.t.Helper()
	b.resize(1280, 720)
	b.holds(`bottom("#lanes") <= innerHeight`)
	if rows := b.value(`new Set([...document.querySelectorAll(".cards section")].map(e => e.offsetTop)).size`); rows != "1" {
		b.t.Errorf("the members take %s rows", rows)
	}
}

func TestEverySurfaceLeadsWithTheCauseAndTheLoss(t *testing.T) {
	testset.OnlyAll(t)
	for name, c := range map[string]struct {
		sites         [3]string
		shared        string
		alter         string
		cause, loss   string
		siteOfTheDead string
	}{
		"three-sites": {[3]string{"east", "north", "west"}, "synchronous_mode: quorum", "",
			"(refuse|heard of)", "no acknowledged commit was lost", "no answer"},
		"one-site": {[3]string{"east", "east", "east"}, "", "",
			"the lease of n. ended", `not known yet: replication was asynchronous.*has the commits up to \d`, "degraded"},
		"local-commit": {[3]string{}, "synchronous_mode: quorum", "ALTER SYSTEM SET synchronous_commit = local",
			"(refuse|heard of)", "not known yet: synchronous_commit was off or local", ""},
	} {
		t.Run(name, func(t *testing.T) {
			o := unhurried()
			o.Shared, o.Sites = c.shared, map[string]string{"n1": c.sites[0], "n2": c.sites[1], "n3": c.sites[2]}
			l, b := start(t, o), browse(t)
			old, replicas := l.whole()
			origin := time.Now()
			writer := l.write(origin)
			b.open(replicas[0].RESTURL() + "/ui")
			b.shows("#now", old.Name()+" is the primary.*would take over")
			if c.shared != "" {
				testcluster.Must(t, old.AwaitAnswer(l.Ctx, "SELECT count(*)::text FROM pg_stat_replication WHERE sync_state = 'quorum'", "2"))
			}
			b.fits(name + "-healthy")
			b.onOneScreen()
			if c.alter != "" {
				l.Regent(old, "", "query", "-c", c.alter)
				l.Regent(old, "", "query", "-c", "SELECT pg_reload_conf()")
				for _, n := range replicas {
					await(t, func() string { return hasSeenLocalCommit(n) })
				}
			}

			old.PowerOff()
			testcluster.Must(t, old.KillNode())
			heir, err := l.AwaitPrimary(l.Ctx)
			testcluster.Must(t, err)
			testcluster.Must(t, writer.Await(l.Ctx, 1, time.Since(origin)))
			told := "(?s)Failover from " + old.Name() + " to " + heir.Name() + ".*Cause.*" + c.cause + ".*Lost.*" + c.loss + ".*Bring " + old.Name()
			b.shows("#now, #failover", old.Name()+" is missing.*"+told)
			if c.siteOfTheDead != "" {
				b.shows(".site > h2 .badge:not(.primary)", "^"+c.siteOfTheDead+"$")
			}
			b.fits(name + "-failed")
			b.onOneScreen()
			for _, n := range replicas {
				says(t, l.Regent(n, "", "why"), "^What: ", told)
				says(t, l.Regent(n, "", "incident"), told+".*\n## ")
			}
			says(t, l.onTerminal(heir, "why"), "^"+strings.ReplaceAll(told, " ", `\s+`)+".*--details")
			l.onTerminal(heir, "why", "--at", "1s")
			log, err := os.ReadFile(heir.LogFile())
			testcluster.Must(t, err)
			says(t, string(log), "INFO.*promoted self to leader", "WARN.*failover.*"+c.cause+".*"+strings.Split(c.loss, ".*")[0])

			testcluster.Must(t, old.PowerOn())
			l.whole()
			b.shows("#failover", "has rejoined|Review what")
			b.fits(name + "-rejoined")
		})
	}
}

// onTerminal returns what a command prints on a terminal, and checks that it fits one screen.
func (l *live) onTerminal(n *sandbox.Node, args ...string) string {
	line := shellquote.Join(append([]string{pgtest.Binary(l.T, "regent"), "-c", n.ConfigFile()}, args...)...)
	cmd := exec.CommandContext(l.Ctx, pgtest.Tool(l.T, "script", "/usr/bin/script"), "-qec", line, os.DevNull)
	cmd.Env = append(os.Environ(), "SHELL=/bin/sh")
	out, err := cmd.Output()
	l.Must(err)
	text := regexp.MustCompile("\r|\x1b\\[[0-9;]*m").ReplaceAllString(string(out), "") // colours take no room
	l.T.Log("\n" + text)
	says(l.T, text, `^(.{0,80}\n)+$`, `^(.*\n){1,22}$`)
	return text
}

// hasSeenLocalCommit returns "" once the primary's key in the member's journal says that commits wait for no standby.
func hasSeenLocalCommit(n *sandbox.Node) string {
	s, _ := story.LastState(n.JournalDir())
	if key, _ := s.Store.View.Member(s.Store.View.Leader.Name); !key.LocalCommit {
		return fmt.Sprintf("%s has the key %+v", n.Name(), key)
	}
	return ""
}
