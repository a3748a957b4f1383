package backup

import (
	"bytes"
	"regexp"
	"sync"
)

// damageWords are those with which pgBackRest, pg_basebackup and WAL-G report a damaged page. Only pg_basebackup fails for that.
var damageWords = regexp.MustCompile(
	`invalid page checksums? found|page misalignment in file|checksum verification failed|Corruption found in`)

// longestLine bounds what is kept of a line, which may list every page of a file.
const longestLine = 4 << 10

// damageWatch finds the first such line in one stream of a tool's output.
type damageWatch struct {
	mu   sync.Mutex
	line []byte
	done bool
}

func (w *damageWatch) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for part := range bytes.Lines(bytes.ReplaceAll(p, []byte("\r"), []byte("\n"))) {
		if w.done {
			break
		}
		w.line = append(w.line, part[:min(len(part), longestLine-len(w.line))]...)
		if !bytes.HasSuffix(part, []byte("\n")) {
			break
		}
		if w.done = damageWords.Match(w.line); !w.done {
			w.line = w.line[:0]
		}
	}
	return len(p), nil
}

// found returns that line from the words on, or "".
func (w *damageWatch) found() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if at := damageWords.FindIndex(w.line); at != nil {
		return string(w.line[at[0]:])
	}
	return ""
}
