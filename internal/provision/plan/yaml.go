package plan

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// Encode writes a value of this package as YAML, below a comment. The layout must not change: hosts compare these files
// with the ones that they have.
func Encode(comment string, value any) []byte {
	text, err := yaml.Dump(value, yaml.WithV3Defaults(), yaml.WithIndent(2), yaml.WithLineWidth(-1))
	if err != nil {
		panic(err) // plain structs always have an encoding
	}
	return append([]byte(comment), text...)
}

// Decode reads what Encode has written and a person may have edited, with the reader and the limits of patroni.yml. It goes
// by the yaml tags of the struct. An unknown key is an error, and a.b stands for the key b below a. A text keeps its
// spelling, even if it looks like a number or a boolean. The error is of the type Problems.
func Decode(text []byte, into any) error {
	d := decode(text, into)
	if len(d.problems) > 0 {
		return d.problems
	}
	return nil
}

// Peek reads the keys that the struct has, and ignores all others. It reports whether the text is YAML.
func Peek(text []byte, into any) bool { return decode(text, into).parsed }

// OddWords returns the unquoted words with characters that their author probably did not mean, such as a no-break space.
// Decode accepts them, because Encode writes them so.
func OddWords(text []byte) (odd Problems) {
	_, found := yamltree.Parse("", text, yamltree.GoYAML)
	for _, p := range found {
		if p.Kind == yamltree.OddWord && len(odd) < MostProblems {
			p.Hint += ". If you mean it so, put the whole value in plain quotes"
			odd = append(odd, p)
		}
	}
	return odd
}

// MostProblems bounds a message, because a wrong file can have a problem in each line.
const MostProblems = 100

// Problems are what is wrong with a text. Their messages never have a value, which may be a secret.
type Problems []yamltree.Problem

func (ps Problems) Error() string { return ps.In("").Error() }

// In returns the error with the file's name before each problem, or nil if there is none.
func (ps Problems) In(file string) error {
	var errs []error
	for _, p := range ps {
		place := file
		if p.Pos.Line > 0 {
			place = strings.TrimPrefix(fmt.Sprintf("%s, line %d", file, p.Pos.Line), ", ")
		}
		if p.Kind == yamltree.OddWord || p.Key == "" && p.Pos.Column > 1 {
			place += fmt.Sprintf(", column %d", p.Pos.Column)
		}
		text := strings.TrimPrefix(place+": "+strings.TrimSpace(p.Key+" "+p.Message), ": ")
		errs = append(errs, errors.New(strings.TrimSuffix(text+" — "+p.Hint, " — ")))
	}
	return errors.Join(errs...)
}

func decode(text []byte, into any) *decoder {
	target := reflect.ValueOf(into).Elem()
	root, found := yamltree.Parse("", text, yamltree.GoYAML)
	d := &decoder{parsed: root != nil, top: target.Type(), seen: map[string]bool{}}
	switch {
	case root == nil:
	case root.IsNull():
		d.problems = Problems{{Message: "it is empty", Hint: "restore it from your copy"}}
	case target.Type() == reflect.TypeFor[Cluster]() && oversized(root) != "":
		d.problems = Problems{{Message: "it has more than " + oversized(root) + ", the limit for a plan", Hint: "is this the right file?"}}
	default:
		d.value("", root, target)
	}
	for _, p := range found {
		switch {
		case p.Kind == yamltree.DuplicateKey:
			d.add(p.Pos, shownKey(p.Key), setTwice, p.Hint)
		case p.Kind == yamltree.Unreadable:
			d.add(p.Pos, "", p.Message, p.Hint)
		}
	}
	slices.SortStableFunc(d.problems, func(a, b yamltree.Problem) int { return cmp.Compare(a.Pos.Line, b.Pos.Line) })
	return d
}

// The limits of a description, after its aliases are expanded. They are lower than those of YAML, because every host's bundle
// gets a copy, and has to stay readable.
const (
	maxValues = 20_000
	maxBytes  = 512 << 10
	maxHosts  = 500
)

// oversized names the limit that a description exceeds, if any.
func oversized(root *yamltree.Node) string {
	var values, size int
	var measure func(*yamltree.Node)
	measure = func(n *yamltree.Node) {
		values, size = values+1, size+len(n.Text)
		for _, item := range n.List {
			measure(item)
		}
		for _, e := range n.Keys {
			size += len(e.Key)
			measure(e.Value)
		}
	}
	measure(root)
	switch hosts := root.Get("hosts"); {
	case values > maxValues:
		return fmt.Sprintf("%d values", maxValues)
	case size > maxBytes:
		return fmt.Sprintf("%d kB of keys and values", maxBytes>>10)
	case hosts != nil && len(hosts.List) > maxHosts:
		return fmt.Sprintf("%d hosts", maxHosts)
	}
	return ""
}
