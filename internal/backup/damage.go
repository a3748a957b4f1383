package backup

import (
	"bytes"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/backups"
)

// damageWords are those with which pgBackRest, pg_basebackup and WAL-G report a damaged page. Only pg_basebackup fails for that.
var damageWords = regexp.MustCompile(
	`invalid page checksums? found|page misalignment in file|checksum verification failed|Corruption found in`)

const (
	// longestLine bounds what is kept of a line, which may list every page of a file.
	longestLine = 4 << 10
	// mostLines bounds the pages in the record.
	mostLines = 16
)

// damageWatch finds the first such lines in one stream of a tool's output.
type damageWatch struct {
	mu    sync.Mutex
	line  []byte
	lines []string
}

func (w *damageWatch) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for part := range bytes.Lines(bytes.ReplaceAll(p, []byte("\r"), []byte("\n"))) {
		w.line = append(w.line, part[:min(len(part), longestLine-len(w.line))]...)
		if bytes.HasSuffix(part, []byte("\n")) {
			w.endLine()
		}
	}
	return len(p), nil
}

func (w *damageWatch) endLine() {
	if at := damageWords.FindIndex(w.line); at != nil && len(w.lines) < mostLines {
		w.lines = append(w.lines, string(w.line[at[0]:]))
	}
	w.line = w.line[:0]
}

// found returns those lines, from the words on.
func (w *damageWatch) found() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.endLine()
	return slices.Clone(w.lines)
}

// pageWords finds a relation's file below the data directory, and its first damaged page.
var pageWords = regexp.MustCompile(
	`\b((?:base/\d+|global|pg_tblspc/\d+/PG_\w+/\d+)/\d+(?:_[a-z]+)?(?:\.\d+)?)\b\W+(?:at pages?|block) (\d+)`)

// pagesIn returns the pages that the lines name, as they are now. It returns none unless it finds each.
func pagesIn(dataDir string, lines []string) (pages []health.DamagedPage) {
	const perSegment = 1 << 17 // pgBackRest counts from the relation's first file, and pg_basebackup within each
	for _, line := range lines {
		m := pageWords.FindStringSubmatch(line)
		if m == nil {
			return nil
		}
		block, _ := strconv.ParseInt(m[2], 10, 64) // the page is not found then
		p := health.DamagedPage{File: m[1], Block: block % perSegment}
		if p.Sum, _ = backups.SumOf(dataDir, p); p.Sum == "" {
			return nil
		}
		pages = append(pages, p)
	}
	return pages
}

// readsAll reports whether a backup command is known to read every page.
func readsAll(command string) bool {
	return regexp.MustCompile(`--type[= ]full\b|pg_basebackup`).MatchString(command) &&
		!strings.Contains(command, "incr") && !strings.Contains(command, "diff")
}

// damageAfter returns what a run has shown of this member's data. lines are the tool's reports of damaged pages. whole is
// set if it has read every page.
func (j *job) damageAfter(run health.BackupRun, lines []string, whole bool) []health.Damage {
	known := backups.OnHost(j.config.Regent.RunDir).DamageOf(run.Member)
	switch {
	case run.Damage != "":
		found := health.Damage{BackupRun: run, Pages: pagesIn(j.config.Postgres.DataDir, lines)}
		for _, p := range known.Pages { // an incremental backup doesn't report them again
			sum, _ := backups.SumOf(j.config.Postgres.DataDir, p)
			if !known.Over && sum == p.Sum && len(found.Pages) > 0 && len(found.Pages) < 4*mostLines && !slices.Contains(found.Pages, p) {
				found.Pages = append(found.Pages, p)
			}
		}
		return []health.Damage{found}
	case run.Cause == "" && known.Member != "" && (len(known.Pages) == 0 || whole):
		known.Over = true
		return []health.Damage{known}
	}
	return nil
}
