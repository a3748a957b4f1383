package config

import (
	"testing"
	"time"
)

func TestDays(t *testing.T) {
	tuesday := time.Date(2027, 1, 5, 2, 30, 0, 0, time.FixedZone("east", 9*3600))
	for text, want := range map[string]struct {
		last     string
		interval time.Duration
	}{
		"Sun": {"01-03", 7}, "tuesday": {"01-05", 7}, "Wed": {"12-30", 7}, "WED, Sun": {"01-03", 4}, "daily": {"01-05", 1},
		"1": {"01-01", 31}, "6,20": {"12-20", 17}, "28,Mon": {"01-04", 7},
	} {
		d, err := ParseDays(text)
		if last := d.Last(tuesday).Format("01-02 15:04-07"); err != nil || last != want.last+" 00:00+09" ||
			d.LongestInterval() != want.interval*24*time.Hour {
			t.Errorf("%s: %v, %s and %s", text, err, last, d.LongestInterval())
		}
	}
	for _, text := range []string{"", "Sun,", "So", "Mon-Fri", "0", "29", "weekly", "Sun 04:00"} {
		if d, err := ParseDays(text); err == nil || !d.Last(tuesday).IsZero() || d.LongestInterval() != 0 {
			t.Errorf("%q is accepted", text)
		}
	}
}
