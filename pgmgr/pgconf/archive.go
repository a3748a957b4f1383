package pgconf

import (
	"slices"
	"strings"
)

// KeepsNothing reports whether an archive_command is one of the usual placeholders. Any other is taken to keep its WAL.
func KeepsNothing(command string) bool {
	return slices.Contains([]string{"true", "/bin/true", "/usr/bin/true", ":", "cd .", "exit 0"}, strings.TrimSpace(command))
}
