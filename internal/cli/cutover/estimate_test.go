package cutover

import (
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

func TestStrictModeAddsTheFirstStandbyToTheEstimate(t *testing.T) {
	e := events.UpgradeEstimate{Base: 5 * time.Second, Schema: 19100 * time.Millisecond, Files: time.Millisecond, Copy: 10 * time.Minute}
	for want, text := range map[string]string{
		"about 26 s.":   estimateText(e, events.TransferLink, false, true),
		"about 32 s.":   estimateText(e, events.TransferLink, true, true),
		"about 11 min.": estimateText(e, events.TransferClone, true, false),
	} {
		if !strings.HasPrefix(text, "Estimated outage: "+want) {
			t.Errorf("want %s:\n%s", want, text)
		}
	}
	if text := estimateText(events.UpgradeEstimate{}, events.TransferLink, true, true); text != "" {
		t.Errorf("a primary that could not measure makes no estimate: %s", text)
	}
}
