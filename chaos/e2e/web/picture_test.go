package web

import (
	"flag"
	"os"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/testset"
)

var picture = flag.Bool("picture", false, "print the picture of the web page, for `make picture`")

// The picture goes through the output, because the test may run as a user who can't write to the repository.
func TestThePageAfterAFailoverMakesAPicture(t *testing.T) {
	testset.OnlyAll(t)
	o := unhurried()
	o.Scope, o.Sync = "shop", true
	l, b := start(t, o), browse(t)
	old, replicas := l.whole()
	began := time.Now()
	writer := l.write(began)
	b.open(replicas[0].RESTURL() + "/ui?last=1m")
	b.shows("#now", "all is well.*No acknowledged commit")
	await(t, func() string { // in the end, the cluster's creation is not in the page's minute
		if time.Since(began) < 52*time.Second {
			return "the cluster is too young"
		}
		return ""
	})
	_, err := old.Freeze(sandbox.Whole) // a dead host is silent
	must(t, err)
	b.shows("#outages", "took over from "+old.Name()+".*from the last write")
	old.PowerOff()
	must(t, old.KillNode())
	must(t, old.PowerOn())
	l.whole()
	must(t, writer.Await(l.ctx, 1000, time.Since(began)))
	b.shows("#now", "^Failover from.*has rejoined.*all is well")
	b.call("POST /goog/cdp/execute", object{"cmd": "Emulation.setDeviceMetricsOverride",
		"params": object{"width": 1200, "height": 912, "deviceScaleFactor": 1, "mobile": false}}, nil)
	b.value(`document.documentElement.style.overflow = "hidden"`)
	// The page is frozen, and shows the cluster's temporary directory as the usual one.
	text := b.value(`(document.body.innerHTML = document.body.innerHTML.replaceAll(arguments[0], "/var/lib/postgresql").
		replaceAll("data-live", ""), document.body.innerText)`, l.Dir())
	var shot struct{ Data string }
	b.call("POST /goog/cdp/execute", object{"cmd": "Page.captureScreenshot", "params": object{}}, &shot)
	if size := len(shot.Data) * 3 / 4; size > 150_000 {
		t.Errorf("the picture has %d bytes", size)
	}
	says(t, text, "all is well")
	if *picture {
		_, err := os.Stdout.WriteString("picture " + shot.Data + "\n")
		must(t, err)
	}
}
