package web

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func unhurried() sandbox.Options {
	return sandbox.Options{TTL: 8 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second}
}

func says(t testing.TB, text string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(text) {
			t.Errorf("%q is missing in:\n%s", pattern, text)
		}
	}
}

func TestAFailOverIsUnderstoodWhileItHappensAndAfterwards(t *testing.T) {
	o := unhurried()
	o.Shared = "notes: {archive_command: 'upload hush-hush %p'}"
	l, b := start(t, o), browse(t)
	old, replicas := l.whole()
	here, origin, prometheus := replicas[1], time.Now(), l.scrape()
	writer := l.write(origin)
	b.open(here.RESTURL() + "/ui")
	b.shows("#now", old.Name()+" is the primary, and all is well")
	b.shows("#members", `Lease\d.* left`)
	b.shows("#plots", `WAL written.*`+old.Name()+` \d.*Replay lag.*`+here.Name()+` \d`)

	struck := time.Since(origin)
	old.PowerOff()
	testcluster.Must(t, old.KillNode())
	b.shows("#now", "The leader "+old.Name()+" doesn't answer.*Wait")
	b.fits("silent")
	heir, err := l.AwaitPrimary(l.Ctx)
	testcluster.Must(t, err)
	change := heir.Name() + " took over from " + old.Name()
	b.shows("#now, #failover", old.Name()+" is missing.*Failover from "+old.Name()+" to "+heir.Name())
	b.shows("#outages", "from the last write to the first.*not known yet")
	b.value(`document.getElementById("phases").click()`)
	b.shows("#machine .primary", "leading"+heir.Name())
	testcluster.Must(t, writer.Await(l.Ctx, 1, time.Since(origin)))
	saw := writer.Log().LongestGap(struck, time.Since(origin)).Length()
	for _, n := range replicas {
		l.measures(n, saw)
	}
	says(t, l.Regent(old, "", "why"), "^What: The agent doesn't answer.*\nWhy: .*\nDo: +If it is down, start it")
	says(t, l.Regent(here, "", "incident"), change, old.Name()+" can't be asked: no agent listens")
	says(t, l.Regent(here, "", "incident", "--dir", old.JournalDir()), old.Name()+" became unreachable", old.Name()+` \| is creating the cluster`)

	// Write WAL that only the dead primary has.
	if err := os.RemoveAll(filepath.Join(old.DataDir(), "standby.signal")); err != nil {
		t.Fatal(err)
	}
	alone := exec.Command(filepath.Join(pgtest.BinDir(t), "postgres"), "--single", "-D", old.DataDir(), "-c", "wal_keep_size=1GB", "postgres")
	alone.Stdin = strings.NewReader("CREATE TABLE lost ()\n")
	testcluster.Must(t, alone.Run())
	l.rewindIsSeen(old, b)
	b.shows("#now, #failover", "all is well.*WAL was discarded")
	testcluster.Must(t, heir.AmendConfig("\nregent:\n", "\nregent:\n  backup: {command: 'true'}\n"))
	l.Regent(heir, "", "backup")
	l.Regent(heir, "", "reload", "demo", heir.Name(), "--force")
	b.shows("#now", "The last good backup ended .* ago on "+heir.Name())
	b.fits("healed")
	says(t, l.Regent(heir, "", "why"), "^What: "+heir.Name()+" is the primary.\nWhy: .+\nDo: +Nothing.\n\n")
	l.reportIsTrue(here, b, change)
	l.bundleHasNoSecrets(heir)
	dashboardHasData(t, prometheus)
}

// rewindIsSeen starts a member that has diverged. Its pg_rewind would finish at once, so it is held after it has
// reported some progress.
func (l *live) rewindIsSeen(n *sandbox.Node, b *browser) {
	own, usual := pgtest.SocketDir(l.T), pgtest.BinDir(l.T)
	programs, err := os.ReadDir(usual)
	l.Must(err)
	for _, p := range programs {
		if p.Name() != "pg_rewind" {
			l.Must(os.Symlink(filepath.Join(usual, p.Name()), filepath.Join(own, p.Name())))
		}
	}
	l.Must(os.WriteFile(filepath.Join(own, "pg_rewind"), []byte(`#!/bin/bash
set -o pipefail
if [[ $* == *--dry-run* ]]; then exec `+usual+`/pg_rewind "$@"; fi
`+usual+`/pg_rewind "$@" 2>&1 | while read -r line; do
	echo "$line"
	if [[ $line == [1-9]*kB* ]]; then flock "`+own+`/held" true; fi
done
`), 0o755))
	held, err := os.Create(filepath.Join(own, "held"))
	l.Must(err)
	l.Must(unix.Flock(int(held.Fd()), unix.LOCK_EX))
	l.Must(n.AmendConfig("bin_dir: "+usual, "bin_dir: "+own))
	l.Must(n.PowerOn())
	const progress = `rewind: \d+% of \d+\.\d MB, (.*B/s, \w+ left|finishing)`
	b.shows("#members", "Progress "+progress)
	says(l.T, l.Regent(n, "", "why"), `\nWhy: .*\(`+progress)
	_, document := get(n.RESTURL() + "/patroni")
	says(l.T, document, `"progress": ?\{"what": ?"rewind", ?"done_bytes": ?[1-9].*"percent"`)
	l.Must(held.Close())
}

// measures waits until a member's metric is what the client saw.
func (l *live) measures(n *sandbox.Node, saw time.Duration) {
	await(l.T, func() string {
		samples, err := n.Metrics(l.Ctx)
		l.Must(err)
		var told time.Duration
		for _, s := range samples {
			if s.Name == "regent_last_failover_outage_seconds" {
				told = time.Duration(s.Value * float64(time.Second))
			}
		}
		text := fmt.Sprintf("%s tells an outage of %s, the client saw %s", n.Name(), told, saw)
		if (told - saw).Abs() > 1500*time.Millisecond { // on a busy machine
			return text
		}
		l.T.Log(text)
		return ""
	})
}

func (l *live) reportIsTrue(n *sandbox.Node, b *browser, change string) {
	report := l.Regent(n, "", "incident", "--since", "10m")
	l.T.Log(report)
	says(l.T, report, `\*\*One outage of .* WAL was discarded`, change, `\| is becoming the primary \| \w`)
	advice := regexp.MustCompile(`rows? saved in ([^\s,]*/rows).*lost-rows.md`).FindStringSubmatch(report)
	if advice == nil {
		l.T.Fatal("the report doesn't say where the lost rows are")
	}
	summary, _ := os.ReadFile(filepath.Join(advice[1], "summary.txt")) // the next line fails without it
	says(l.T, string(summary), `lost \d+ commit`)
	file := filepath.Join(l.Dir(), "night.html")
	l.Regent(n, "", "incident", "-o", file)
	b.open("file://" + file)
	b.shows(".lane .outage", "no writes for")
	b.fits("report")
}

func (l *live) bundleHasNoSecrets(n *sandbox.Node) {
	file := filepath.Join(l.Dir(), "bundle.tar.gz")
	says(l.T, l.Regent(n, "", "support-bundle", "-o", file), "^The bundle is in")
	all, err := exec.Command("tar", "-xOzf", file).Output()
	l.Must(err)
	settings, err := os.ReadFile(n.ConfigFile())
	l.Must(err)
	secrets := regexp.MustCompile(`(?:password: "?|upload )([^\s,}"]+)`).FindAllStringSubmatch(string(settings), -1)
	for _, secret := range secrets {
		if strings.Contains(string(all), secret[1]) {
			l.T.Errorf("the bundle has %s", secret[0])
		}
	}
	for _, needed := range []string{"# What happened", `"kind":"OutageMeasured"`, "patroni_primary{", `"archive_command":"***"`,
		`"data_dir"`} {
		if !strings.Contains(string(all), needed) || len(secrets) < 4 {
			l.T.Errorf("the bundle lacks %s, or %d secrets are too few", needed, len(secrets))
		}
	}
}

func TestThePageChangesWhatIsConfirmedWithAPassword(t *testing.T) {
	l, b := start(t, unhurried()), browse(t)
	_, replicas := l.whole()
	here := replicas[0]
	b.open(here.RESTURL() + "/ui")
	b.order("pause", "wrong", "Wrong user or password")
	b.press("pause")
	b.fits("question")
	b.types(escape)
	if shared := l.Regent(here, "", "show-config"); strings.Contains(shared, "pause") {
		t.Errorf("neither was to change anything:\n%s", shared)
	}
	b.order("pause", password, "Done")
	b.shows("#now", "Maintenance mode is on")
	b.order("pause", password, "Done")
	l.Regent(here, "", "edit-config", "--force", "-p", "shared_buffers=19MB")
	b.shows("#members", here.Name()+" replica restart pending")
	b.open(replicas[1].RESTURL() + "/ui") // whose button leads here
	b.order("restart-"+here.Name(), password, "Done: restarted successfully")
	b.shows("#seen", "as "+here.Name())
	b.shows(":focus", "^Restart$")

	// It lasts until it has been seen.
	testcluster.Must(t, here.AmendConfig("\npostgresql:\n", "\npostgresql:\n  basebackup: {max-rate: 512k}\n"))
	l.Regent(here, "", "reload", "demo", here.Name(), "--force")
	const progress = `clone: \d+% of \d+\.\d MB, .*B/s, \w+ left`
	b.order("reinitialize-"+here.Name(), password, "Done")
	b.shows("#members", progress)
	b.fits("copying")
	testcluster.Must(t, here.AmendConfig("max-rate: 512k", "max-rate: 4M"))
	l.Regent(here, "", "reload", "demo", here.Name(), "--force")
	says(t, l.Regent(here, "", "reinit", "demo", here.Name(), "--force", "--wait"), here.Name()+": "+progress)

	l.whole()
	b.shows("#now", "all is well")
	b.order("switchover-"+here.Name(), password, "Successfully switched over")
	b.shows("#outages", here.Name()+" took over.*nothing: the successor has all")
	here.PowerOff()
	testcluster.Must(t, here.KillNode())
	b.shows("#lost", here.Name()+" doesn't answer.*Look at "+replicas[1].Name())

	// The request must be refused before a password is asked for, because a browser might supply one.
	elsewhere := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<html><form method="post" action="%s/restart"></form>`, replicas[1].RESTURL())
	}))
	defer elsewhere.Close()
	b.open(elsewhere.URL)
	b.value("location.assign(arguments[0])", replicas[1].RESTURL()+"/ui#restart-"+replicas[1].Name())
	b.shows("#seen", "as "+replicas[1].Name())
	await(t, func() string { return b.value("location.hash") }) // the page has read it
	if b.value("document.querySelector('dialog').open") != "false" {
		t.Error("another site's link opens the question")
	}
	b.open(elsewhere.URL)
	b.value("document.forms[0].submit()")
	b.shows("body", "cross-site requests may not change anything")
}
