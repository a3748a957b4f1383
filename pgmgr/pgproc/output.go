package pgproc

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
)

// Tail is a writer that keeps the end of what is written to it.
type Tail struct {
	Max int
	Buf []byte
}

func (t *Tail) Write(p []byte) (int, error) {
	t.Buf = append(t.Buf, p...)
	if over := len(t.Buf) - t.Max; over > 0 {
		t.Buf = slices.Delete(t.Buf, 0, over)
	}
	return len(p), nil
}

func (t *Tail) String() string { return string(bytes.ToValidUTF8(t.Buf, []byte("?"))) }

// Complaint extracts the message of a failed tool: its last lines, preceded by the latest error line if that is not
// among them. The error may be followed by the server's statement and by the tool's cleanup messages.
func Complaint(s string) string {
	last := LastLines(s, 4)
	found := ""
	for line := range strings.Lines(s) {
		if AnError.MatchString(line) {
			found = strings.TrimSpace(line)
		}
	}
	if found == "" || strings.Contains(last, found) {
		return last
	}
	return found + " | " + last
}

// AnError matches the prefixes with which PostgreSQL and its tools mark an error.
var AnError = regexp.MustCompile(`(?:ERROR|FATAL|PANIC|ASSERT|error|fatal): `)

// LastLines joins the last n lines of a tool's output for an error message.
func LastLines(s string, n int) string {
	lines := strings.FieldsFunc(s, func(r rune) bool { return r == '\n' || r == '\r' })
	return strings.Join(lines[max(len(lines)-n, 0):], " | ")
}
