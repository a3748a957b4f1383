package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/pgregent/regent/internal/sandbox"
)

// reportFile is the report's name in the sandbox's base.
const reportFile = "report.md"

// reportUsage is the help of --report.
const reportUsage = "write the figures as Markdown to this `file`; FILE#NAME replaces only the section NAME of an existing page"

// A page holds measured figures between these marks. The rest of it is written by hand.
const (
	figuresBegin = "<!-- figures: %s -->\n"
	figuresEnd   = "<!-- figures: end -->\n"
)

// report is where figures go.
type report struct {
	file, section string
	// title heads a file that is written whole.
	title string
}

func newReport(flag, title string) report {
	file, section, _ := strings.Cut(flag, "#")
	return report{file, section, title}
}

// outputs returns the handlers with which the sandbox's first run writes the report. It checks now that the section
// exists, so that this does not fail after an hour of measuring.
func (r report) outputs() (map[string]func([]byte) error, error) {
	if r.file == "" || sandbox.Entered() {
		return map[string]func([]byte) error{}, nil
	}
	_, err := r.with(nil)
	return map[string]func([]byte) error{reportFile: r.write}, err
}

func (r report) write(figures []byte) error {
	text, err := r.with(figures)
	if err != nil {
		return err
	}
	return os.WriteFile(r.file, text, 0o644)
}

// with returns the file's text with these figures.
func (r report) with(figures []byte) ([]byte, error) {
	if r.section == "" {
		return fmt.Appendf(nil, "# %s\n\n%s", r.title, figures), nil
	}
	begin := fmt.Sprintf(figuresBegin, r.section)
	text, err := os.ReadFile(r.file)
	if errors.Is(err, os.ErrNotExist) {
		text, err = []byte(begin+figuresEnd), nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the page for the figures: %w", err)
	}
	head, rest, begun := bytes.Cut(text, []byte(begin))
	_, tail, ended := bytes.Cut(rest, []byte(figuresEnd))
	if !begun || !ended {
		return nil, fmt.Errorf("%s lacks the marks %q and %q", r.file, begin, figuresEnd)
	}
	return fmt.Appendf(nil, "%s%s\n%s\n%s%s", head, begin, figures, figuresEnd, tail), nil
}
