package plan

import (
	"cmp"
	"slices"
	"strings"
)

type iniFile struct{ lines []iniLine }

// iniLine has a key and a name if it sets an option.
type iniLine struct{ text, section, key, name string }

func parseINI(stanza string, text []byte) Document {
	f, section := &iniFile{}, ""
	d := Document{map[string][]string{}, f}
	prefixes := map[string]string{"[Timer]": Timer, "[" + stanza + "]": PgBackRest}
	for line := range strings.Lines(string(text)) {
		l := iniLine{text: strings.TrimSuffix(line, "\n")}
		line = strings.TrimSpace(line)
		switch name, value, sets := strings.Cut(line, "="); {
		case strings.HasPrefix(line, "["):
			section = line
		case sets && line[0] != '#' && line[0] != ';':
			l.name = strings.TrimSpace(name)
			l.key = cmp.Or(prefixes[section], section) + "." + l.name
			d.Values[l.key] = append(d.Values[l.key], strings.TrimSpace(value))
		}
		l.section = section
		f.lines = append(f.lines, l)
	}
	return d
}

func (f *iniFile) set(key string, values []string, like documentFormat) {
	ofKey := func(l iniLine) bool { return l.key == key }
	known := slices.Concat(f.lines, like.(*iniFile).lines)
	line, at := known[slices.IndexFunc(known, ofKey)], slices.IndexFunc(f.lines, ofKey)
	if at < 0 {
		if at = slices.IndexFunc(f.lines, func(l iniLine) bool { return l.section == line.section }) + 1; at == 0 {
			f.lines = append(f.lines, iniLine{text: line.section, section: line.section})
			at = len(f.lines)
		}
	}
	f.lines = slices.DeleteFunc(f.lines, ofKey)
	for i, value := range values {
		line.text = line.name + "=" + value
		f.lines = slices.Insert(f.lines, at+i, line)
	}
}

func (f *iniFile) text() (text []byte) {
	for _, l := range f.lines {
		text = append(text, l.text+"\n"...)
	}
	return text
}
