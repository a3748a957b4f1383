package archive

import "testing"

func TestAFailingArchiveIsNotAMissingFile(t *testing.T) {
	for _, c := range []struct {
		status int
		output string
		absent bool
	}{
		{1, "", true},
		{1, "cp: cannot stat '/wal/2.history': No such file or directory", true},
		{1, "INFO: unable to find 2.history in the archive", true},
		{1, `fatal error: An error occurred (404): Key "2.history" does not exist`, true},
		{2, "sh: 1: cannot open /wal/2.history.gz: No such file", true},
		{74, "ERROR: Archive is missing", true},
		{1, "cp: cannot stat '/wal/2.history': Permission denied", false},
		{1, "fatal error: Could not connect to the endpoint URL", false},
		{1, "cannot open /etc/credentials: No such file or directory", false},
		{2, "", false},
		{103, "ERROR: [103]: 2.history: unable to find a valid repository", false},
		{127, "sh: fetch 2.history: not found", false},
		{-1, "", false},
	} {
		if got := meansAbsent(c.status, c.output, "2.history"); got != c.absent {
			t.Errorf("status %d with %q: absent is %t", c.status, c.output, got)
		}
	}
}
