package main

import (
	"fmt"
	"regexp"
	"strings"
)

// Bounds of what is printed of a failed test, where it failed and again at the end.
const (
	maxOutputLines = 150
	maxOutputWidth = 500
	maxReasons     = 24
	maxReasonWidth = 300
	maxFrames      = 6
	// chatty is how often a kind of message may come before it counts as a log.
	chatty = 3
	// maxFollowing is how many further lines a message may have before it counts as a dump, of
	// which the first line says enough.
	maxFollowing = 3
)

// failure is a failed test, or a package that failed without one, and why.
type failure struct {
	name    string
	reasons []string
}

func (f failure) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "--- %s\n", f.name)
	for _, r := range f.reasons {
		fmt.Fprintf(&b, "    %s\n", r)
	}
	return b.String()
}

// arguments returns the arguments with which go test runs just this test, quoted for a shell.
func (f failure) arguments() string {
	pkg, test, _ := strings.Cut(f.name, " ")
	if test == "" {
		return pkg
	}
	pattern := strings.NewReplacer("/", "$/^", "'", `'\''`).Replace(regexp.QuoteMeta(test))
	return "-run '^" + pattern + "$' " + pkg
}

// message is what a test said at one place.
type message struct {
	place     string // file:line
	text      string
	following []string
}

var (
	// said is how the testing package prints what a test says.
	said = regexp.MustCompile(`^ +([\w.\-]+\.go:\d+): (.*)$`)
	// died is how the runtime and the testing package announce the end of a whole process.
	died = regexp.MustCompile(`^(panic: |fatal error: |SIGQUIT: |FAIL\t.*\[|WARNING: DATA RACE|pgtest: |testwatch: |\S+\.go:\d+:\d+: )`)
	// testFrame is a place in a test, in a stack dump.
	testFrame = regexp.MustCompile(`^\s+(\S+_test\.go:\d+)( \+0x|$)`)
	// opening is the first word of a message.
	opening = regexp.MustCompile(`\pL[\pL\d]*`)
	// framed are the lines of the testing package itself.
	framed = regexp.MustCompile(`^\s*(=== |--- )`)
)

// kind tells messages apart. Their place alone doesn't: what helpers log and what they complain about is all
// told at the line of the test that called them.
func (m message) kind() string { return m.place + " " + opening.FindString(m.text) }

// reasonsOf finds in a test's output the sentences that say why it failed. go test doesn't tell
// what was logged from what was complained about, so messages of a kind that comes again and again are
// taken for a log. Of that the first is kept, and the last, which may have ended the test; of a message with
// many lines the first.
func reasonsOf(output []string) []string {
	messages, out := messagesOf(lines(output))
	all, seen := map[string]int{}, map[string]int{}
	for _, m := range messages {
		all[m.kind()]++
	}
	for _, m := range messages {
		kind := m.kind()
		seen[kind]++
		if n := all[kind]; n > chatty && len(all) > 1 && seen[kind] < n {
			if seen[kind] == 1 {
				out = append(out, fmt.Sprintf("%s: %s (and %d more here)", m.place, narrow(m.text, maxReasonWidth/2), n-1))
			}
			continue
		}
		out = append(out, m.place+": "+m.text)
		if len(m.following) <= maxFollowing {
			out = append(out, m.following...)
		}
	}
	for i, line := range out {
		out[i] = narrow(line, maxReasonWidth)
	}
	return shorten(out, maxReasons)
}

func messagesOf(lines []string) (messages []message, deaths []string) {
	for _, line := range lines {
		switch match := said.FindStringSubmatch(line); {
		case match != nil:
			messages = append(messages, message{place: match[1], text: match[2]})
		case died.MatchString(line):
			deaths = append(deaths, line)
		case len(deaths) > 0 && len(deaths) <= maxFrames && testFrame.MatchString(line):
			deaths = append(deaths, "    at "+testFrame.FindStringSubmatch(line)[1])
		case strings.HasPrefix(line, "        ") && len(messages) > 0 && !framed.MatchString(line):
			last := &messages[len(messages)-1]
			last.following = append(last.following, "    "+strings.TrimSpace(line))
		}
	}
	return messages, deaths
}

// condensed is a failed test's whole output without its middle, if it is long.
func condensed(output []string) string {
	all := lines(output)
	for i, line := range all {
		all[i] = narrow(line, maxOutputWidth)
	}
	if len(all) == 0 {
		return ""
	}
	return strings.Join(shorten(all, maxOutputLines), "\n") + "\n"
}

// lines splits pieces of output, which needn't end where lines do.
func lines(output []string) []string {
	text := strings.TrimRight(strings.Join(output, ""), "\n")
	if text == "" {
		return nil
	}
	return strings.Split(text, "\n")
}

// shorten cuts the middle out of more than limit lines. The end gets the larger half: it is
// where a test says how it ended.
func shorten(lines []string, limit int) []string {
	if len(lines) <= limit {
		return lines
	}
	head := (limit - 1) / 3
	tail := limit - 1 - head
	out := append([]string(nil), lines[:head]...)
	out = append(out, fmt.Sprintf("    … %d lines left out …", len(lines)-head-tail))
	return append(out, lines[len(lines)-tail:]...)
}

// narrow cuts the end off a line longer than width, counted in characters.
func narrow(line string, width int) string {
	runes := []rune(line)
	if len(runes) <= width {
		return line
	}
	return string(runes[:width]) + fmt.Sprintf(" … (%d more)", len(runes)-width)
}
