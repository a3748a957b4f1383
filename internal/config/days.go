package config

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Days is a set of days of the week and of the month. It is zero if it has none.
type Days struct {
	ofWeek, ofMonth uint32
}

// ParseDays reads a list with commas, such as "Wed,Sun" or "1,15", or the word daily.
func ParseDays(text string) (d Days, err error) {
	const lastOfEachMonth = 28
	for word := range strings.SplitSeq(strings.ToLower(text), ",") {
		word = strings.TrimSpace(word)
		weekday := slices.IndexFunc(strings.Fields("sunday monday tuesday wednesday thursday friday saturday"), func(name string) bool {
			return word == name || word == name[:3]
		})
		switch n, _ := strconv.Atoi(word); { // it is 0 for a name
		case word == "daily":
			d.ofWeek = 1<<7 - 1
		case weekday >= 0:
			d.ofWeek |= 1 << weekday
		case n >= 1 && n <= lastOfEachMonth:
			d.ofMonth |= 1 << n
		default:
			return Days{}, errors.New("needs days such as Sun or Wed,Sun, days of the month from 1 to 28, or the word daily")
		}
	}
	return d, nil
}

// IsZero reports whether the set is empty.
func (d Days) IsZero() bool { return d == Days{} }

// Last returns when the latest of the days began, in the time zone of now. It is zero for an empty set.
func (d Days) Last(now time.Time) time.Time {
	for back := 0; !d.IsZero(); back++ {
		noon := time.Date(now.Year(), now.Month(), now.Day()-back, 12, 0, 0, 0, now.Location()) // some days have no midnight
		if d.ofWeek&(1<<noon.Weekday()) != 0 || d.ofMonth&(1<<noon.Day()) != 0 {
			return time.Date(noon.Year(), noon.Month(), noon.Day(), 0, 0, 0, 0, now.Location())
		}
	}
	return time.Time{}
}

// LongestInterval is the longest time from one of the days to the next. It is 0 for an empty set.
func (d Days) LongestInterval() (longest time.Duration) {
	first := time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC)
	for day := d.Last(first.AddDate(1, 0, 0)); day.After(first); {
		before := d.Last(day.Add(-time.Second))
		longest, day = max(longest, day.Sub(before)), before
	}
	return longest
}
