package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
)

// A page holds measured figures between these marks. The rest of it is written by hand.
const (
	figuresBegin = "<!-- figures: %s -->\n"
	figuresEnd   = "<!-- figures: end -->\n"
)

// page is a file for figures. Without a section, it is written whole.
type page struct{ file, section string }

func newPage(flag string) page {
	file, section, _ := strings.Cut(flag, "#")
	return page{file, section}
}

func (p page) write(figures []byte) error {
	text, err := p.with(figures)
	if err != nil {
		return err
	}
	return os.WriteFile(p.file, text, 0o644)
}

// with returns the file's text with these figures.
func (p page) with(figures []byte) ([]byte, error) {
	if p.section == "" {
		return figures, nil
	}
	begin := fmt.Sprintf(figuresBegin, p.section)
	text, err := os.ReadFile(p.file)
	if errors.Is(err, os.ErrNotExist) {
		text, err = []byte(begin+figuresEnd), nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the page for the figures: %w", err)
	}
	head, rest, begun := bytes.Cut(text, []byte(begin))
	_, tail, ended := bytes.Cut(rest, []byte(figuresEnd))
	if !begun || !ended {
		return nil, fmt.Errorf("%s lacks the marks %q and %q", p.file, begin, figuresEnd)
	}
	return fmt.Appendf(nil, "%s%s\n%s\n%s%s", head, begin, figures, figuresEnd, tail), nil
}
