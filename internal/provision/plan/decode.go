package plan

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/config/yamltree"
)

const setTwice = "is set twice"

// decoder fills a Go value from a tree. Paths are dotted, and have the index of a list's item in brackets.
type decoder struct {
	parsed bool
	top    reflect.Type
	// seen has the paths that have a value. With dotted keys, two lines that YAML finds different can set the same.
	seen     map[string]bool
	problems Problems
}

var index = regexp.MustCompile(`\[\d+\]`)

func (d *decoder) add(at yamltree.Pos, path, message, hint string) {
	if len(d.problems) < MostProblems {
		d.problems = append(d.problems, yamltree.Problem{Pos: at, Key: index.ReplaceAllString(path, ""), Message: message, Hint: hint})
	}
}

// is reports whether a value is of a kind, and adds a problem if it isn't.
func (d *decoder) is(kind yamltree.Kind, path string, n *yamltree.Node) bool {
	if n.Kind == kind || kind == yamltree.String && n.IsScalar() {
		return true
	}
	has, want, hint := n.Kind.String(), kind.String(), "write `key: value` lines below it, indented and with a blank after the colon"
	switch {
	case kind == yamltree.List:
		hint = "begin each item with a dash and a blank, on a line of its own, or write [first, second]"
	case kind == yamltree.String:
		want, hint = "a single value", "put it in quotes if it has a colon or begins with a bracket, and check the indentation"
	case strings.HasSuffix(path, "]"):
		hint = "write each item as `- name: NAME`"
	case path == "":
		hint = "write `key: value` lines, with a blank after the colon"
	}
	if n.IsScalar() {
		has = "a single value"
	}
	d.add(n.Pos, cmp.Or(path, "the text"), "is "+has+", not "+want, hint)
	return false
}

func (d *decoder) once(path string, at yamltree.Pos) bool {
	again := d.seen[strings.ToLower(path)] // PostgreSQL ignores case
	if again {
		d.add(at, path, setTwice, "remove one of them")
	}
	d.seen[strings.ToLower(path)] = true
	return !again
}

func (d *decoder) value(path string, n *yamltree.Node, v reflect.Value) {
	switch t := v.Type(); {
	case n.IsNull():
		if t.Kind() == reflect.Map {
			v.SetZero()
		}
	case t.Kind() == reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(t.Elem()))
		}
		d.value(path, n, v.Elem())
	case t == reflect.TypeFor[Tree]():
		if d.is(yamltree.Map, path, n) {
			d.tree(path, n, v.Addr().Interface().(*Tree))
		}
	case isSection(t):
		if d.is(yamltree.Map, path, n) {
			d.mapping(path, n, v)
		}
	case !d.once(path, n.Pos):
	case t.Kind() == reflect.Slice:
		if d.is(yamltree.List, path, n) {
			d.list(path, n, v)
		}
	case d.is(yamltree.String, path, n):
		if want := setScalar(v, n.Text); want != "" {
			d.add(n.Pos, path, "is invalid", "write "+want)
		}
	}
}

// isSection reports whether a type is written as a mapping.
func isSection(t reflect.Type) bool {
	return t == reflect.TypeFor[Values]() || t.Kind() == reflect.Map || t.Kind() == reflect.Struct && t != reflect.TypeFor[time.Time]()
}

func (d *decoder) list(path string, n *yamltree.Node, v reflect.Value) {
	for i, item := range n.List {
		if rules, ok := v.Addr().Interface().(*Rules); ok {
			d.setting(path, "", item, (*Values)(rules))
		} else if !item.IsNull() {
			v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
			d.value(fmt.Sprintf("%s[%d]", path, i), item, v.Index(v.Len()-1))
		}
	}
}

func (d *decoder) mapping(path string, n *yamltree.Node, v reflect.Value) {
	values, isValues := v.Addr().Interface().(*Values)
	var above *yamltree.Entry // the last key that was known
	for i, e := range n.Keys {
		switch {
		case isValues:
			d.settings(yamltree.JoinPath(path, shownKey(e.Key)), e, values)
		case v.Kind() == reflect.Map:
			if v.IsNil() {
				v.Set(reflect.MakeMap(v.Type()))
			}
			item := reflect.New(v.Type().Elem()).Elem()
			d.value(fmt.Sprintf("%s[%d]", path, i), e.Value, item)
			v.SetMapIndex(reflect.ValueOf(e.Key), item)
		case d.field(path, e, v):
			above = &n.Keys[i]
		case len(d.problems) < MostProblems:
			message, hint := d.unknown(path, v.Type(), e, above)
			d.add(e.Pos, yamltree.JoinPath(path, shownKey(e.Key)), message, hint)
		}
	}
}

// field sets a struct's field, and reports whether the struct has it.
func (d *decoder) field(path string, e yamltree.Entry, v reflect.Value) bool {
	name, rest, dotted := strings.Cut(e.Key, ".")
	f, known := fieldOf(v.Type(), name)
	if !known || dotted && !isSection(indirect(f.Type)) {
		return false
	}
	value := e.Value
	if dotted {
		value = yamltree.NewMap(e.Pos)
		value.Set(rest, e.Pos, e.Value)
	}
	d.value(yamltree.JoinPath(path, name), value, v.FieldByIndex(f.Index))
	return true
}

// settings adds a name's value, or each item of its list.
func (d *decoder) settings(path string, e yamltree.Entry, values *Values) {
	items := e.Value.List
	if len(items) == 0 {
		items = []*yamltree.Node{e.Value}
	}
	switch {
	case !d.once(path, e.Pos):
	case !e.Value.IsScalar() && isSectionName(d.top, e.Key):
		d.add(e.Pos, path, "is unknown", "did you mean `"+pathTo(d.top, e.Key, path)+"`? Check the indentation")
	default:
		for _, item := range items {
			d.setting(path, e.Key, item, values)
		}
	}
}

func (d *decoder) setting(path, name string, n *yamltree.Node, values *Values) {
	switch {
	case n.IsScalar():
		text := strings.TrimSuffix(n.Text, "\n") // a block ends with a line break
		*values = append(*values, Value{Name: name, Text: text, Line: n.Pos.Line})
	case n.IsMap() && name != "":
		d.add(n.Pos, path, "has no plain value", "check the indentation, and write a name such as auto_explain.log_analyze as one key")
	default:
		d.add(n.Pos, path, "has no plain value", "write one, in quotes if it is empty or has signs")
	}
}

var octal = regexp.MustCompile(`^[-+]?0[\d_]`)

// setScalar returns what the text should have been, if it is invalid.
func setScalar(v reflect.Value, text string) (want string) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(text)
	case reflect.Bool:
		word := strings.ToLower(text)
		v.SetBool(slices.Contains([]string{"true", "yes", "on", "y", "1"}, word))
		if !v.Bool() && !slices.Contains([]string{"false", "no", "off", "n", "0"}, word) {
			return "true or false"
		}
	case reflect.Int:
		digits := strings.ReplaceAll(text, "_", "")
		n, err := strconv.ParseInt(digits, 0, 64)
		// 1.000 is a thousand in many countries.
		if f, errFloat := strconv.ParseFloat(digits, 64); err != nil && errFloat == nil && !strings.HasSuffix(digits, ".000") &&
			f == math.Trunc(f) && math.Abs(f) < 1<<53 {
			n, err = int64(f), nil
		}
		if err != nil || octal.MatchString(text) {
			return "a whole number without a leading zero"
		}
		v.SetInt(n)
	default: // such as a time, which only Regent writes
		if (&yaml.Node{Kind: yaml.ScalarNode, Value: text}).Decode(v.Addr().Interface()) != nil {
			return "what Regent had written here"
		}
	}
	return ""
}

// fieldsOf returns the fields of a struct, with those of the inline ones. Each has its key as its name.
func fieldsOf(t reflect.Type) (all []reflect.StructField) {
	for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
		f := t.Field(i)
		switch name, options, _ := strings.Cut(f.Tag.Get("yaml"), ","); {
		case strings.Contains(options, "inline"):
			for _, inner := range fieldsOf(f.Type) {
				inner.Index = append([]int{i}, inner.Index...)
				all = append(all, inner)
			}
		case f.IsExported() && name != "-":
			f.Name = cmp.Or(name, strings.ToLower(f.Name))
			all = append(all, f)
		}
	}
	return all
}

func fieldOf(t reflect.Type, name string) (reflect.StructField, bool) {
	for _, f := range fieldsOf(t) {
		if f.Name == name {
			return f, true
		}
	}
	return reflect.StructField{}, false
}

// indirect returns the type that a pointer leads to, and any other as it is.
func indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

var plainKey = regexp.MustCompile(`^[\pL\pN_./-]{0,80}`)

// shownKey ends a key where a value may begin, as it does if a colon lacks its blank.
func shownKey(key string) string {
	if head := plainKey.FindString(key); head != key {
		return head + "…"
	}
	return key
}

// unknown explains a key that a struct lacks. above is the known key before it, or nil.
func (d *decoder) unknown(path string, t reflect.Type, e yamltree.Entry, above *yamltree.Entry) (message, hint string) {
	var names []string
	for _, f := range fieldsOf(t) {
		names = append(names, f.Name)
	}
	const unknown = "is unknown"
	path = index.ReplaceAllString(path, "")
	first, rest, _ := strings.Cut(e.Key, ".")
	near, last := config.Closest(first, names), e.Key[strings.LastIndexByte(e.Key, '.')+1:]
	elsewhere := pathTo(d.top, last, path)
	if elsewhere == "" && len(e.Value.Keys) > 0 && near == "" {
		elsewhere = pathTo(d.top, e.Value.Keys[0].Key, path)
	}
	if dynamic := yamltree.JoinPath(path, e.Key); elsewhere == "" && d.top == reflect.TypeFor[Cluster]() && config.IsDynamicKey(dynamic) {
		elsewhere = "dynamic." + dynamic
	}
	switch {
	case path == "users" && e.Key == "password":
		return unknown, "passwords go into secrets.yml, below `users`"
	case strings.ContainsAny(e.Key, ":="):
		return unknown, "write `key: value`, with a blank after the colon"
	case near != "" && near != first && elsewhere == "":
		return unknown, "did you mean `" + strings.TrimSuffix(yamltree.JoinPath(path, near)+"."+shownKey(rest), ".") + "`?"
	case elsewhere != "":
		return unknown, "did you mean `" + elsewhere + "`? Check the indentation"
	case above != nil && e.Value.IsScalar() && endsInSettings(t, *above):
		return "stands beside `" + above.Key + ":`, not under it", "indent it deeper than `" + above.Key + ":` if it belongs there"
	}
	return unknown, "the keys here are " + strings.Join(names, ", ")
}

// endsInSettings reports whether an entry is a section in which any name may stand.
func endsInSettings(t reflect.Type, e yamltree.Entry) bool {
	f, known := fieldOf(t, e.Key)
	return known && f.Type == reflect.TypeFor[Values]()
}

// places returns the paths of all keys below a type, each with its type.
func places(t reflect.Type, path string) (all []reflect.StructField) {
	if t = indirect(t); t.Kind() == reflect.Slice && t != reflect.TypeFor[Values]() && t != reflect.TypeFor[Rules]() {
		t = t.Elem()
	}
	for _, f := range fieldsOf(t) {
		f.Name = yamltree.JoinPath(path, f.Name)
		all = append(append(all, f), places(f.Type, f.Name)...)
	}
	return all
}

// isSectionName reports whether a name is that of a section or a list of rules somewhere.
func isSectionName(top reflect.Type, name string) bool {
	return slices.ContainsFunc(places(top, ""), func(f reflect.StructField) bool {
		return strings.HasSuffix("."+f.Name, "."+name) && (isSection(f.Type) || f.Type == reflect.TypeFor[Rules]())
	})
}

// pathTo returns the place that a name has in a file, or "". Of several, it takes the one that is nearest to a path.
func pathTo(top reflect.Type, name, near string) (best string) {
	section := sectionOf(name)
	cost := func(path string) int {
		parts := strings.Split(path, ".")
		if first, _, _ := strings.Cut(near, "."); first == parts[0] {
			return len(parts) - 10
		}
		return len(parts)
	}
	for _, f := range places(top, "") {
		path := f.Name
		if section != "" && strings.HasSuffix("."+path, "."+section) {
			path += "." + name
		}
		if strings.HasSuffix("."+path, "."+name) && path != yamltree.JoinPath(near, name) && (best == "" || cost(path) < cost(best)) {
			best = path
		}
	}
	return best
}

var repositoryKey = regexp.MustCompile(`^repo\d+-[a-z0-9-]+$`)

// sectionOf returns the section of Settings that a name belongs to, as far as the name tells.
func sectionOf(name string) string {
	switch {
	case name == "max_age":
		return Backup
	case slices.Contains(timerKeys, name):
		return Timer
	case repositoryKey.MatchString(name):
		return PgBackRest
	case name != "" && config.MeantTag(name) == name:
		return Tags
	case config.IsParameter(name) && config.WhoSets(name) != config.SetByAgent:
		return Parameters
	}
	return ""
}
