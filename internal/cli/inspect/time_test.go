package inspect

import (
	"testing"
	"time"
)

func TestTimesAsPeopleWriteThem(t *testing.T) {
	now := time.Date(2026, 11, 22, 22, 8, 2, 476254321, time.FixedZone("CET", 3600))
	for text, want := range map[string]string{
		"2026-11-23T03:22:35Z":      "2026-11-23T04:22:35+01:00",
		"2026-11-23 03:22:35+02:00": "2026-11-23T02:22:35+01:00",
		"2026-11-20 03:22:35.5":     "2026-11-20T03:22:35.5+01:00",
		"2026-11-20 03:22":          "2026-11-20T03:22:00+01:00",
		"2026-11-20":                "2026-11-20T00:00:00+01:00",
		"22:08:01":                  "2026-11-22T22:08:01+01:00",
		"23:00":                     "2026-11-21T23:00:00+01:00", // not yet today
		"90s":                       "2026-11-22T22:06:32.476254321+01:00",
		"2d":                        "2026-11-20T22:08:02.476254321+01:00",
		"-1h":                       "2026-11-22T21:08:02.476254321+01:00",
	} {
		if got, err := parseTime(text, now); err != nil || got.In(now.Location()).Format(time.RFC3339Nano) != want {
			t.Errorf("%s: %s, %v, want %s", text, got.Format(time.RFC3339Nano), err, want)
		}
	}
	for _, text := range []string{"soon", "25:00", "2026-13-01", ""} {
		if got, err := parseTime(text, now); err == nil {
			t.Errorf("%q was read as %s", text, got)
		}
	}
}
