package archive

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// copyInPlace pauses in the middle of a file if the FIFO "pause" exists. It then does nothing until it can read a line.
const copyInPlace = `#!/bin/sh
dir=$(dirname "$0")
[ ! -e "$dir/wal/$2" ] || exit 0
exec >"$dir/wal/$2"
head -c 524288 "$1"
if mv "$dir/pause" "$dir/paused" 2>/dev/null; then read -r _ <"$dir/paused"; fi
tail -c +524289 "$1"
`

// If this command is killed, the archive keeps half a segment for ever, and nothing warns of it.
func TestAnArchiveCommandThatPausesInAFileIsNotKilled(t *testing.T) {
	testset.OnlyAll(t)
	const pause = 18 * time.Second // longer than a shutdown may go without progress
	for _, tc := range []struct {
		name    string
		command func(a *archive) []string // nil: the agent is stopped
		fails   bool
	}{
		{"a switchover", func(*archive) []string { return []string{"switchover", "--force"} }, false},
		{"a restart", func(a *archive) []string { return []string{"restart", "demo", a.Leader.Name(), "--force"} }, true},
		{"a stop of the agent", nil, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			a := archived(t, inPlace, false, sandbox.Options{Nodes: 2, Witnesses: 1})
			a.Must(os.WriteFile(a.dir+"/in-place", []byte(copyInPlace), 0o700))
			a.start()
			former := a.Leader
			segment, content, resume := a.pauseInAFile()
			before := len(a.ServerLog(former))

			stopped := make(chan error, 1)
			if tc.command == nil {
				go func() { stopped <- former.StopAgent(a.Ctx) }()
			} else {
				asked, args := *a.cluster, tc.command(a)
				go func() { out, err := asked.regent(args...); stopped <- holds((err != nil) == tc.fails, out) }()
			}
			a.Eventually("the shutdown begins", func() error {
				return holds(strings.Contains(a.ServerLog(former)[before:], "received fast shutdown request"), "it has not")
			})
			began := time.Now()
			a.failsOver()
			a.write(1)
			a.Eventually("the pause is over", func() error { return holds(time.Since(began) > pause, "it is not") })
			if strings.Contains(a.ServerLog(former)[before:], "immediate shutdown") {
				t.Error("the shutdown was forced")
			}
			a.lacksAll(segment)
			resume()

			a.gets(segment)
			if got, err := os.ReadFile(a.dir + "/wal/" + segment); err != nil || !bytes.Equal(got, content) {
				t.Errorf("the archive's %s differs from the primary's: %v", segment, err)
			}
			a.Must(<-stopped)
			a.Must(former.PowerOn())
			a.Whole()
			a.settles()
			a.haveAll(a.Nodes()...)
		})
	}
}

// pauseInAFile completes a segment, and returns when archive_command has written half of it.
func (a *archive) pauseInAFile() (segment string, content []byte, resume func()) {
	a.T.Helper()
	a.Must(syscall.Mkfifo(a.dir+"/pause", 0o600))
	fifo, err := os.OpenFile(a.dir+"/pause", os.O_RDWR, 0)
	a.Must(err)
	a.T.Cleanup(func() { _ = fifo.Close() }) // nothing is buffered
	segment = a.write(1)[0]
	a.Eventually("archive_command pauses", func() error { _, err := os.Stat(a.dir + "/paused"); return err })
	content, err = os.ReadFile(filepath.Join(a.Leader.DataDir(), "pg_wal", segment))
	a.Must(err)
	a.haveAll(a.Nodes()...)
	return segment, content, func() {
		_, err := fifo.WriteString("\n")
		a.Must(err)
	}
}
