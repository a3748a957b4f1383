package live

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// Parse reads a script. An error lists every line that is wrong, as name.txt:LINE: what.
func Parse(name, text string) (*Script, error) {
	p := newParser(name)
	p.s.text = text
	for i, line := range strings.Split(text, "\n") {
		p.line = i + 1
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		p.take(line)
	}
	p.finish()
	return p.s, errors.Join(p.errs...)
}

// Compose makes a script from steps that are separated by "; ". A step without a kind is a `do`, and one may be
// `settings NAME=VALUE`, `members N` (3 by default), `layouts LAYOUT` or `setup WORD…`. The script needs no expectation, since
// every script is checked for lost rows and two primaries.
func Compose(name, steps string) (*Script, error) {
	p := newParser(name)
	p.s.Row, p.s.English.Scenario = name, name
	notDo := []Kind{WaitFor, Expect, Allow, "settings", "members", "layouts", "setup"}
	for step := range strings.SplitSeq(steps, "; ") {
		p.line++
		if !slices.ContainsFunc(notDo, func(k Kind) bool { return strings.HasPrefix(step, string(k)+" ") }) {
			step = "do " + step
		}
		p.take(step)
	}
	return p.s, errors.Join(p.errs...)
}

func newParser(name string) *parser {
	return &parser{s: &Script{Name: name, Fencing: "keeper", Members: usualMembers, Stores: sandbox.StoreKinds()}, seen: map[string]int{}}
}

type parser struct {
	s    *Script
	line int
	seen map[string]int // the line number of each header keyword
	errs []error
}

func (p *parser) wrong(format string, args ...any) {
	p.errs = append(p.errs, fmt.Errorf("%s.txt:%d: %s", p.s.Name, p.line, fmt.Sprintf(format, args...)))
}

func (p *parser) take(line string) {
	word, rest, _ := strings.Cut(line, " ")
	if set := p.header(word); set != nil {
		switch {
		case len(p.s.Steps) > 0:
			p.wrong("%q belongs above the first step", word)
		case p.seen[word] > 0:
			p.wrong("%q was said in line %d", word, p.seen[word])
		case strings.TrimSpace(rest) == "":
			p.wrong("%q says nothing", word)
		default:
			set(strings.TrimSpace(rest))
		}
		p.seen[word] = p.line
		return
	}
	p.step(line)
}

// header returns the setter for a header keyword, or nil if the word is not one.
func (p *parser) header(word string) func(string) {
	text := func(to *string) func(string) { return func(v string) { *to = v } }
	switch word {
	case "row":
		return text(&p.s.Row)
	case "where":
		return text(&p.s.English.Where)
	case "scenario":
		return text(&p.s.English.Scenario)
	case "action":
		return text(&p.s.English.Action)
	case "故障位置":
		return text(&p.s.Chinese.Where)
	case "场景":
		return text(&p.s.Chinese.Scenario)
	case "动作":
		return text(&p.s.Chinese.Action)
	case "asserts":
		return text(&p.s.Asserts)
	case "outage":
		return text(&p.s.outage)
	case "fencing":
		return func(v string) {
			p.s.Fencing = v
			if v != "keeper" && v != "off" {
				p.wrong("fencing is keeper or off, not %q", v)
			}
		}
	case "members":
		return func(v string) {
			if v != "2" && v != "3" && v != "5" {
				p.wrong("members are 2, 3 or 5, not %q", v)
				return
			}
			p.s.Members, _ = strconv.Atoi(v)
		}
	case "layouts":
		return p.layouts
	case "setup":
		return p.setup
	case "goal":
		return p.goal
	case "settings":
		return p.settings
	case "stores":
		return func(v string) { p.s.Stores = p.stores(strings.Fields(v)) }
	}
	return nil
}

// layouts also sets the number of members to that of the smallest layout, because steps must apply to all of them.
func (p *parser) layouts(v string) {
	p.s.Members = maxMembers
	for word := range strings.FieldsSeq(v) {
		l := Layout(word)
		switch {
		case !slices.Contains(Layouts(), l):
			p.wrong("%q is no layout; there are %v", word, Layouts())
		case slices.Contains(p.s.Layouts, l):
			p.wrong("%s is named twice", word)
		default:
			p.s.Layouts, p.s.Members = append(p.s.Layouts, l), min(p.s.Members, l.members())
		}
	}
}

func (p *parser) setup(v string) {
	for word := range strings.FieldsSeq(v) {
		if has := map[string]*bool{"names": &p.s.Names, "tls": &p.s.TLS, "servers": &p.s.Servers}[word]; has != nil {
			*has = true
		} else {
			p.wrong("the setup can have names, tls and servers, not %q", word)
		}
	}
}

func (p *parser) goal(v string) {
	var err error
	if p.s.Goal, err = time.ParseDuration(v); err != nil || p.s.Goal <= 0 {
		p.wrong("the goal is a length of time such as 2s, not %q", v)
	}
}

func (p *parser) settings(v string) {
	p.s.Settings = strings.Fields(v)
	for _, s := range p.s.Settings {
		if name, value, ok := strings.Cut(s, "="); !ok || name == "" || value == "" {
			p.wrong("%q isn't NAME=VALUE", s)
		}
	}
	slices.Sort(p.s.Settings)
}

func (p *parser) stores(words []string) []sandbox.StoreKind {
	var out []sandbox.StoreKind
	for _, w := range words {
		kind := sandbox.StoreKind(w)
		switch {
		case !slices.Contains(allStores(), kind):
			p.wrong("%q is no store; there are %v", w, sandbox.StoreKinds())
		case slices.Contains(out, kind):
			p.wrong("%s is named twice", w)
		default:
			out = append(out, kind)
		}
	}
	return out
}

// step parses a line of the form [on STORE[,STORE]] KIND words… [for SPAN] [within SPAN].
func (p *parser) step(line string) {
	words, err := split(line)
	if err != nil {
		p.wrong("%s", err)
		return
	}
	s := Step{Line: p.line, Text: line}
	if words[0] == "on" && len(words) > 1 {
		s.On, words = p.stores(strings.Split(words[1], ",")), words[2:]
	}
	for _, k := range Kinds() {
		if first := strings.Fields(string(k)); len(words) > len(first) && slices.Equal(words[:len(first)], first) {
			s.Kind, words = k, words[len(first):]
			break
		}
	}
	if s.Kind == "" {
		p.wrong("%q begins with none of: do, wait for, expect, allow, or a word of the header", line)
		return
	}
	for _, end := range []struct {
		word string
		to   *Span
	}{{"within", &s.Within}, {"for", &s.For}} {
		if n := len(words); n > 2 && words[n-2] == end.word {
			if *end.to, err = parseSpan(words[n-1]); err != nil {
				p.wrong("%s", err)
			}
			words = words[:n-2]
		}
	}
	if s.verb, s.args, err = match(s.Kind, words); err != nil {
		p.wrong("%s", err)
		return
	}
	p.limits(s)
	for _, name := range memberNames(maxMembers)[p.s.Members:] {
		switch {
		case !slices.Contains(s.args, name):
		case len(p.s.Layouts) > 0:
			p.wrong("there is no %s member in one of the layouts", name)
		default:
			p.wrong("there is no %s member; the header can say \"members 5\"", name)
		}
	}
	if s.verb.Needs == Sites && len(p.s.Layouts) == 0 {
		p.wrong("this step needs sites; the header can say \"layouts %s\"", ThreeSites)
	}
	p.s.Steps = append(p.s.Steps, s)
}

// limits checks that "within" and "for" appear only where they apply, and that every wait has a deadline.
func (p *parser) limits(s Step) {
	none := Span{}
	figure := s.verb.bound != nil
	switch {
	case s.Kind == WaitFor && s.Within == none:
		p.wrong("a wait needs its deadline: within 10s")
	case s.For != none && (s.Kind != Expect || figure):
		p.wrong("\"for\" says how long a condition is expected to hold; there is none here")
	case s.Within != none && (s.Kind == Expect || s.Kind == Allow):
		p.wrong("what is expected holds now, or for a time; use \"wait for\" for what may take until a deadline")
	}
}

// finish checks that the script is complete.
func (p *parser) finish() {
	p.line++
	for _, must := range []string{"row", "where", "scenario", "action", "asserts"} {
		if p.seen[must] == 0 {
			p.wrong("the header lacks %q", must)
		}
	}
	if p.seen["members"] > 0 && p.seen["layouts"] > 0 {
		p.wrong("the header has both \"members\" and \"layouts\"")
	}
	if p.s.Chinese != (Text{}) && (p.s.Chinese.Where == "" || p.s.Chinese.Scenario == "" || p.s.Chinese.Action == "") {
		p.wrong("a row in Chinese has three cells: 故障位置, 场景, 动作")
	}
	has := func(kinds ...Kind) bool {
		return slices.ContainsFunc(p.s.Steps, func(s Step) bool { return slices.Contains(kinds, s.Kind) })
	}
	if !has(Do) {
		p.wrong("nothing is done")
	}
	if !has(Expect) {
		p.wrong("nothing is expected: such a row can't fail")
	}
}

// split splits a line at spaces. Text in double quotes is one word.
func split(line string) ([]string, error) {
	var words []string
	for i, part := range strings.Split(line, `"`) {
		if i%2 == 1 {
			words = append(words, part)
			continue
		}
		words = append(words, strings.Fields(part)...)
	}
	if strings.Count(line, `"`)%2 == 1 {
		return nil, errors.New("a quotation mark isn't closed")
	}
	return words, nil
}
