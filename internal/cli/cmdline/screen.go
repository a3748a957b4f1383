package cmdline

import (
	"io"
	"regexp"
	"strings"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/explain/story"
)

// widestProse is the width beyond which sentences are hard to read, however wide the terminal is.
const widestProse = 120

// Screen fits text to a terminal. The zero value is for a pipe or a file, and changes nothing.
type Screen struct {
	columns int
	colour  bool
}

// ScreenOf returns the screen of one of the command's streams.
func ScreenOf(a *session.App, w io.Writer) Screen {
	if a.Env.Columns == nil {
		return Screen{}
	}
	columns := min(a.Env.Columns(w), widestProse)
	return Screen{columns, columns > 0 && a.Variable("TERM") != "dumb" && a.Variable("NO_COLOR") == ""}
}

// Wrap returns the text behind its label, in as many lines as it needs.
func (s Screen) Wrap(label, text string) string {
	if s.columns == 0 {
		return label + text
	}
	return strings.Join(story.Wrap(label, text, s.columns), "\n")
}

// lead matches a line's indentation, with the arrow of a remedy.
var lead = regexp.MustCompile(`^ *(-> )?`)

// Line wraps a line below its own indentation, and colours it.
func (s Screen) Line(line string) string {
	label := lead.FindString(line)
	return s.Paint(s.Wrap(label, line[len(label):]))
}

var (
	severity = regexp.MustCompile(`(?m)^( *)(CRITICAL|WARNING|OK|critical|warning|ok)( \[|: cluster |  )`)
	colours  = map[string]string{"critical": "1;31", "warning": "1;33", "ok": "32"}
)

// Paint colours the severity with which a line of the text begins.
func (s Screen) Paint(text string) string {
	if !s.colour {
		return text
	}
	return severity.ReplaceAllStringFunc(text, func(match string) string {
		parts := severity.FindStringSubmatch(match)
		return parts[1] + "\x1b[" + colours[strings.ToLower(parts[2])] + "m" + parts[2] + "\x1b[0m" + parts[3]
	})
}
