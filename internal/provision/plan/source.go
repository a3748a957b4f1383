package plan

import (
	"cmp"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// source prints a changed tree with the lines of the text that it came from. The YAML library would drop blank lines, indent
// everything again, and lose comments in some places. Lines count from 0 here, and a range leaves out its end.
type source struct {
	root *yaml.Node
	// lines have their line breaks. New ones have none, and get eol.
	lines []string
	eol   string
	// whole are the lines with all their dashes.
	whole []string
}

var (
	sourceLine = regexp.MustCompile(`[^\r\n\x{85}\x{2028}\x{2029}]*(\r\n|[\r\n\x{85}\x{2028}\x{2029}])|.+`)
	lineEnd    = regexp.MustCompile(`[\r\n\x{85}\x{2028}\x{2029}]+$`)
	hashSign   = regexp.MustCompile(`(^|[ \t]+)#`)
	// noData is a line that is blank, a comment, a directive, or a document's marker.
	noData = regexp.MustCompile(`^(%.*|---|\.\.\.)?\s*(#.*)?\s*$`)
)

func newSource(text string) *source {
	s := &source{lines: sourceLine.FindAllString(text, -1), eol: "\n"}
	s.whole = s.lines
	if strings.Contains(text, "\r\n") {
		s.eol = "\r\n"
	}
	s.root = parse([]byte(s.join(s.lines)))
	return s
}

func (s *source) join(lines []string) string {
	var text strings.Builder
	for _, line := range lines {
		text.WriteString(line)
		if !lineEnd.MatchString(line) {
			text.WriteString(s.eol)
		}
	}
	return text.String()
}

func (s *source) print(next *yaml.Node) string {
	if bothBlocks(s.root, next) {
		return s.join(s.block(0, len(s.lines), s.root, next))
	}
	return s.join(s.replace(0, len(s.lines), 0, next))
}

func bothBlocks(old, next *yaml.Node) bool {
	return old.Kind == next.Kind && old.Style&yaml.FlowStyle == 0 && len(old.Content) > 0 && len(next.Content) > 0
}

func indentOf(line string) int { return len(line) - len(strings.TrimLeft(line, " ")) }

// entry is a key with its value, or a list's item. The comments above it begin at head.
type entry struct {
	nodes            []*yaml.Node
	head, start, end int
}

func widthOf(n *yaml.Node) int {
	if n.Kind == yaml.MappingNode {
		return 2
	}
	return 1
}

// entries divides the lines of a collection in block style. A comment that is indented deeper belongs to the entry above it.
func (s *source) entries(from, to int, n *yaml.Node) (all []entry) {
	for nodes := range slices.Chunk(n.Content, widthOf(n)) {
		start := max(from, min(nodes[0].Line, to)-1)
		for n.Kind == yaml.SequenceNode && start > from && !strings.HasPrefix(strings.TrimSpace(s.lines[start]), "-") {
			start--
		}
		all = append(all, entry{nodes: nodes, start: start})
	}
	for i := len(all) - 1; i >= 0; i-- {
		e := &all[i]
		for e.end = to; e.end > e.start+1; e.end-- {
			line := s.lines[e.end-1]
			if !noData.MatchString(line) || strings.Contains(line, "#") && indentOf(line) > indentOf(s.lines[e.start]) {
				break
			}
		}
		e.head, to = from, e.start
		if i+1 < len(all) {
			all[i+1].head = e.end
		}
	}
	return all
}

// block prints the lines of a collection in block style, with the entries of next.
func (s *source) block(from, to int, old, next *yaml.Node) (out []string) {
	all := s.entries(from, to, old)
	indent, tail := indentOf(s.lines[all[0].start]), s.lines[all[len(all)-1].end:to]
	at := func(e entry) func(*yaml.Node) bool {
		return func(n *yaml.Node) bool { return n.Line == e.nodes[0].Line && n.Column == e.nodes[0].Column }
	}
	gone := slices.DeleteFunc(slices.Clone(all), func(e entry) bool { return slices.ContainsFunc(next.Content, at(e)) })
	for nodes := range slices.Chunk(next.Content, widthOf(next)) {
		alone := &yaml.Node{Kind: next.Kind, Content: nodes}
		i := slices.IndexFunc(all, func(e entry) bool { return at(e)(nodes[0]) })
		if i < 0 {
			out = append(out, encode(alone, indent)...)
			continue
		}
		for ; len(gone) > 0 && gone[0].start < all[i].start; gone = gone[1:] {
			out = append(out, s.remains(gone[0], indent)...)
		}
		out = append(append(out, s.lines[all[i].head:all[i].start]...), s.entry(all[i], indent, alone)...)
	}
	for _, e := range gone {
		out = append(out, s.remains(e, indent)...)
	}
	return append(out, tail...)
}

// entry prints what has become of an entry. alone is a collection with nothing else.
func (s *source) entry(e entry, indent int, alone *yaml.Node) []string {
	old, next, first := e.nodes[len(e.nodes)-1], alone.Content[len(e.nodes)-1], s.lines[e.start]
	switch {
	case slices.Equal(e.nodes, alone.Content):
		return s.lines[e.start:e.end]
	case !bothBlocks(old, next) || e.end <= e.start || indent >= len(first):
		return s.replace(e.start, e.end, indent, alone)
	case old.Content[0].Line-1 > e.start && e.end > e.start+1:
		return append([]string{first}, s.block(e.start+1, e.end, old, next)...)
	}
	// The collection begins on the line of a dash, which goes to whatever comes first afterwards.
	inner := *s
	inner.lines = slices.Clone(s.lines)
	inner.lines[e.start] = first[:indent] + " " + first[indent+1:]
	out := inner.block(e.start, e.end, old, next)
	if i := slices.IndexFunc(out, func(line string) bool { return !noData.MatchString(line) }); i >= 0 && indentOf(out[i]) > indent {
		out[i] = out[i][:indent] + "-" + out[i][indent+1:]
	}
	return out
}

// remains returns the comments of a removed entry. A further one keeps them from being taken for those of the next entry.
func (s *source) remains(e entry, indent int) []string {
	kept := slices.Concat(s.lines[e.head:e.start], s.comments(e.start, e.end, indent))
	if !strings.Contains(strings.Join(kept, ""), "#") {
		return nil
	}
	name := "an item"
	if n := cmp.Or(get(e.nodes[0], "name"), e.nodes[0]); n != e.nodes[0] || len(e.nodes) == 2 { // any other value may be a secret
		name = strings.Join(strings.Fields(n.Value), " ")
	}
	return append(kept, strings.Repeat(" ", indent)+"# (Regent has removed "+name+" here.)")
}

// replace prints a node in the place of some lines. A comment stays beside its value, or else goes above the next one.
func (s *source) replace(from, to, indent int, n *yaml.Node) (out []string) {
	n = plain(n)
	lines, moved := encode(n, indent), map[int]int{}
	track(n, parse([]byte(s.join(lines))), moved)
	above, place := make([][]string, len(lines)+1), len(lines)
	for i := to - 1; i >= from; i-- {
		line, stays := moved[i]
		if stays && line < len(lines) {
			place = line
		}
		if comment := s.comment(i); stays && place == line {
			lines[place] += comment
		} else if comment != "" {
			blanks := strings.Repeat(" ", indentOf(lines[min(place, len(lines)-1)]))
			above[place] = slices.Insert(above[place], 0, blanks+strings.TrimSpace(comment))
		}
	}
	for i, line := range lines {
		out = append(append(out, above[i]...), line)
	}
	return append(out, above[len(lines)]...)
}

// plain copies a tree without the library's comments. A collection in flow style that had several lines gets block style, in
// which each item has a line for its comment.
func plain(n *yaml.Node) *yaml.Node {
	c := *n
	c.HeadComment, c.LineComment, c.FootComment, c.Content = "", "", "", nil
	if c.Tag == "!!merge" { // the library would write this tag
		c.Tag = ""
	}
	for _, part := range n.Content {
		c.Content = append(c.Content, plain(part))
		if part.Line > n.Line {
			c.Style &^= yaml.FlowStyle
		}
	}
	return &c
}

// track notes to which line each line of the source has gone. printed is what the printed node reads as.
func track(n, printed *yaml.Node, moved map[int]int) {
	if printed == nil || len(printed.Content) != len(n.Content) {
		return
	}
	if _, known := moved[n.Line-1]; !known && (len(n.Content) == 0 || n.Style&yaml.FlowStyle != 0) {
		moved[n.Line-1] = printed.Line - 1
	}
	for i, part := range n.Content {
		track(part, printed.Content[i], moved)
	}
}

func encode(n *yaml.Node, indent int) (lines []string) {
	for line := range strings.Lines(string(Encode("", plain(n)))) {
		lines = append(lines, strings.Repeat(" ", indent)+strings.TrimSuffix(line, "\n"))
	}
	return lines
}

// comments returns those of some lines, each as a line of its own.
func (s *source) comments(from, to, indent int) (all []string) {
	for i := from; i < to; i++ {
		if comment := s.comment(i); comment != "" {
			all = append(all, strings.Repeat(" ", indent)+strings.TrimSpace(comment))
		}
	}
	return all
}

// comment returns a line's comment with the blanks before it. A # begins one if the text means the same without the rest.
func (s *source) comment(i int) string {
	line := lineEnd.ReplaceAllString(s.whole[i], "")
	for _, at := range hashSign.FindAllStringIndex(line, -1) {
		without := slices.Clone(s.whole)
		without[i] = line[:at[0]]
		if n := parse([]byte(s.join(without))); n != nil && reflect.DeepEqual(bare(n), bare(s.root)) {
			return line[at[0]:]
		}
	}
	return ""
}

// keptIn reports whether a text has all the comments.
func (s *source) keptIn(text string) bool {
	for i, line := range s.whole {
		if strings.Contains(line, "#") && !strings.Contains(text, line) && !strings.Contains(text, strings.TrimSpace(s.comment(i))) {
			return false
		}
	}
	return true
}
