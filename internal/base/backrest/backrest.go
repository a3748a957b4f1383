// Package backrest knows what pgBackRest reports, and which of its releases can read which versions of PostgreSQL.
package backrest

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
)

// since is the first release that reads the control file and the WAL of each major version as it was released. Some
// earlier ones read only its betas.
var since = map[int]string{12: "2.18", 13: "2.30", 14: "2.34", 15: "2.39", 16: "2.46", 17: "2.53.1", 18: "2.55.0", 19: "2.60.0"}

// ErrUnknown means that nothing is known for or against a pair.
var ErrUnknown = errors.New("it is unknown whether pgBackRest can read")

var release = regexp.MustCompile(`pgBackRest (\d+(?:\.\d+)+)`)

// Reads returns nil if the pgBackRest that has printed this for `pgbackrest version` supports the major version.
func Reads(printed string, major int) error {
	has, need := release.FindStringSubmatch(printed), since[major]
	switch {
	case has == nil || need == "":
		return fmt.Errorf("%w PostgreSQL %d", ErrUnknown, major)
	case slices.Compare(numbers(has[1]), numbers(need)) < 0:
		return fmt.Errorf("pgBackRest %s can't read PostgreSQL %d, so no WAL would be archived and no backup made: "+
			"install pgBackRest %s or later on all members, and on a repository host", has[1], major, need)
	}
	return nil
}

// Before reports whether the pgBackRest that has printed this for `pgbackrest version` is known to be older than a release.
func Before(printed, other string) bool {
	has := release.FindStringSubmatch(printed)
	return has != nil && slices.Compare(numbers(has[1]), numbers(other)) < 0
}

// Features reports whether that pgBackRest bundles small files, and whether it stores only the changed blocks of a file.
// Earlier releases have them too, but until 2.41 they can't annotate a backup, and until 2.50 they may fail to restore blocks.
func Features(printed string) (bundles, blocks bool) {
	known := release.MatchString(printed)
	return known && !Before(printed, "2.41"), known && !Before(printed, "2.50")
}

func numbers(version string) []int {
	all := make([]int, 3)
	for i, digits := range regexp.MustCompile(`\d+`).FindAllString(version, len(all)) {
		all[i], _ = strconv.Atoi(digits) // an overflow gives the largest number
	}
	return all
}
