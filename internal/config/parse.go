package config

import (
	"fmt"
	"io"
	"os"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// parseYAML reads one YAML document. If the text can't be read, the tree is nil, and the problems hold one Error with
// the reason.
func parseYAML(source string, text []byte) (*yamltree.Node, []Problem) {
	root, found := yamltree.Parse(source, text, yamltree.PyYAML)
	var problems []Problem
	for _, p := range found {
		severity := Error
		switch p.Kind {
		case yamltree.OddWord:
			severity = Warning
		case yamltree.DuplicateKey:
			severity = Notice
		}
		problems = append(problems, problemAt(p.Pos, severity, p.Key, p.Message, p.Hint))
	}
	return root, problems
}

// readLimited reads a configuration file. Of a file that is too large to be one, it reads only enough to find that out.
func readLimited(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, yamltree.MaxBytes+1))
	if err == nil && len(text) > yamltree.MaxBytes {
		return nil, fmt.Errorf("%s: %w", path, yamltree.ErrTooLarge)
	}
	return text, err
}
