package server

import (
	"io"
	"os"
	"testing"

	"github.com/pgregent/regent/pgmgr/pgproc"
)

func TestOnlyANewOffsetInItsSegmentIsProgressOfTheArchiver(t *testing.T) {
	const segment = "000000010000000000000004"
	var progress archiverProgress
	for _, step := range []struct {
		what, file string
		offset     int64
		want       bool
	}{
		{"it copies", segment, 100, true},
		{"it hangs", segment, 100, false},
		{"it logs", "push.log", 900, false},
		{"it starts again", segment, 10, false},
		{"it repeats its work", segment, 50, false},
		{"it comes further", segment, 200, true},
	} {
		f, err := os.Create(t.TempDir() + "/" + step.file)
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Seek(step.offset, io.SeekStart)
		if got := progress.advanced([]pgproc.Process{{PID: os.Getpid()}}); err != nil || got != step.want {
			t.Errorf("%s: %t, %v", step.what, got, err)
		}
		_ = f.Close()
	}
}
