package web

import (
	"bytes"
	"encoding/base64"
	"flag"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"maps"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

var picture = flag.Bool("picture", false, "print the picture of the web page, for `make picture`")

// The picture goes through the output, because the test may run as a user who can't write to the repository.
func TestThePageAfterAFailoverMakesAPicture(t *testing.T) {
	testset.OnlyAll(t)
	// These are the timings of `regent init`, so that the outage is like that in the README's table.
	o := sandbox.Options{Scope: "shop", Sync: true, TTL: 20 * time.Second, LoopWait: 5 * time.Second, RetryTimeout: 5 * time.Second}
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
	testcluster.Must(t, err)
	b.shows("#outages", "took over from "+old.Name()+".*from the last write")
	old.PowerOff()
	testcluster.Must(t, old.KillNode())
	testcluster.Must(t, old.PowerOn())
	l.whole()
	testcluster.Must(t, writer.Await(l.Ctx, 1000, time.Since(began)))
	b.shows("#now, #failover", "all is well.*Failover from.*has rejoined")
	b.resize(1200, 1200)
	b.value(`document.documentElement.style.overflow = "hidden"`)
	// The page is frozen, and shows the cluster's temporary directory as the usual one.
	text := b.value(`(document.body.innerHTML = document.body.innerHTML.replaceAll(arguments[0], "/var/lib/postgresql").
		replaceAll("data-live", ""), document.body.innerText)`, l.Dir())
	bottom, err := strconv.Atoi(b.value(`Math.ceil(document.getElementById("members").getBoundingClientRect().bottom)`))
	testcluster.Must(t, err)
	var shot struct{ Data []byte }
	b.call("POST /goog/cdp/execute", object{"cmd": "Page.captureScreenshot",
		"params": object{"clip": object{"x": 0, "y": 0, "width": 1200, "height": bottom + 10, "scale": 1}}}, &shot)
	small := withPalette(t, shot.Data)
	if len(small) > 150_000 {
		t.Errorf("the picture has %d bytes", len(small))
	}
	says(t, text, "all is well")
	if *picture {
		_, err := os.Stdout.WriteString("picture " + base64.StdEncoding.EncodeToString(small) + "\n")
		testcluster.Must(t, err)
	}
}

// withPalette keeps the 256 most frequent colours of a PNG, which makes it much smaller.
func withPalette(t *testing.T, file []byte) []byte {
	full, err := png.Decode(bytes.NewReader(file))
	testcluster.Must(t, err)
	area, pixels := full.Bounds(), map[color.Color]int{}
	for y := range area.Dy() {
		for x := range area.Dx() {
			pixels[full.At(x, y)]++
		}
	}
	colours := slices.SortedFunc(maps.Keys(pixels), func(a, b color.Color) int { return pixels[b] - pixels[a] })
	small := image.NewPaletted(area, colours[:min(len(colours), 256)])
	draw.Draw(small, area, full, image.Point{}, draw.Src)
	var out bytes.Buffer
	testcluster.Must(t, png.Encode(&out, small))
	return out.Bytes()
}
