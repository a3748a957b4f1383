package pgmgr

import (
	"regexp"
	"testing"
)

func TestEverythingOfOursInAWALDirectoryIsKnown(t *testing.T) {
	t.Parallel()
	names := regexp.MustCompile(walName)
	for name, want := range map[string]bool{
		"000000010000000000000001": true, "00000002.history": true, "00000002.history.tmp": true,
		"00000002.history.set-aside-1767323045000000006": true, "RECOVERYXLOG": true,
		"archive_status": true, "photos.tar": false, "00000002.history.bak": false,
	} {
		if names.MatchString(name) != want {
			t.Errorf("%s: known %t, want %t", name, !want, want)
		}
	}
}
