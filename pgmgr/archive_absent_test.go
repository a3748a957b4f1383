package pgmgr

import (
	"fmt"
	"strings"
	"testing"
)

func TestAFailingArchiveIsNotAMissingFile(t *testing.T) {
	const unfound = "INFO: unable to find 2.history in the archive\n"
	begin := "INFO: archive-get command begin 2.45: [2.history, x]" + strings.Repeat(" --option", 40) + "\n"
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
		{1, begin + unfound + "DEBUG: exitSafe: (result: 1, error: false)", true},
		{1, "INFO: --stanza=failover " + begin + unfound, true},
		{1, begin + "WARN: repo2: [HostConnectError] timeout\n" + unfound, false},
		{1, "WARN: repo2: [FileMissingError] unable to load info file\n" + strings.Repeat("HINT: check it\n", 4), false},
		{1, "fetching 2.history\ncannot open /etc/credentials: No such file or directory", false},
		{1, "ERROR: WAL file '2.history' not found in server 'a'\nERROR: Remote 'barman get-wal' command has failed!", true},
		{1, "ERROR: The required file is not available: 2.history", true},
		{-1, "", false},
	} {
		line := fmt.Sprintf(`[ -z "$OUT" ] || echo "$OUT"; [ %d -gt 0 ] || kill $$; exit %[1]d`, c.status)
		err := walCommand{line: line, env: []string{"OUT=" + c.output}}.run(t.Context())
		if got := meansAbsent(err, "2.history"); got != c.absent {
			t.Errorf("status %d with %q: absent is %t", c.status, c.output, got)
		}
	}
}
