package archtest

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"
)

// textRules returns the rules for all human-readable files.
func textRules() []Rule {
	later := "TO" + "DO|FIX" + "ME|X" + "XX|HA" + "CK"
	return []Rule{
		{
			Name:   "later",
			Reason: "what is left for later is forgotten; do it, or write down in docs that it isn't there",
			Check: grep(regexp.MustCompile(`\b(`+later+`)\b`), "", func(name string) bool {
				return path.Ext(name) != ".md"
			}),
		},
		{
			Name:   "machine-path",
			Reason: "the tree works in any directory, of any user, on any machine",
			Check: grep(regexp.MustCompile(`(^|[^\w.~/-])/(home|Users|root|work)/\w`), "a path of somebody's machine: ",
				func(string) bool { return true }),
		},
		{
			Name:   "merge-conflict",
			Reason: "no compiler finds it in a template or a page; finish the merge",
			Check:  grep(regexp.MustCompile(`^(<{7}|>{7}) `), "", func(string) bool { return true }),
		},
		{
			Name:   "dangling-link",
			Reason: "a link that leads nowhere teaches readers not to follow links",
			Check:  danglingLinks,
		},
	}
}

func grep(re *regexp.Regexp, words string, applies func(name string) bool) func(*Tree) []Finding {
	return func(t *Tree) []Finding {
		var out []Finding
		for name, text := range t.Texts {
			if !applies(name) {
				continue
			}
			for i, line := range strings.Split(text, "\n") {
				if m := re.FindString(line); m != "" {
					out = append(out, Finding{Path: name, Line: i + 1, What: words + strings.TrimSpace(line)})
				}
			}
		}
		return out
	}
}

// danglingLinks follows the relative links of Markdown files.
func danglingLinks(t *Tree) []Finding {
	link := regexp.MustCompile(`\]\(([^()\s]+)\)`)
	var out []Finding
	for name, text := range t.Texts {
		if path.Ext(name) != ".md" {
			continue
		}
		for i, line := range strings.Split(text, "\n") {
			for _, m := range link.FindAllStringSubmatch(line, -1) {
				target, heading, _ := strings.Cut(m[1], "#")
				page := path.Join(path.Dir(name), cmp.Or(target, path.Base(name)))
				switch {
				case strings.Contains(target, ":"):
				case !t.has(page):
					out = append(out, Finding{Path: name, Line: i + 1, What: "links to " + target + ", which isn't there"})
				case heading != "" && !slices.Contains(anchors(t.Texts[page]), heading):
					out = append(out, Finding{Path: name, Line: i + 1, What: "links to " + m[1] + ", which is no heading"})
				}
			}
		}
	}
	return out
}

var (
	headingLine = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor = regexp.MustCompile(`[^\pL\pN _-]`)
)

// anchors are the headings of a page, as GitHub names them in links.
func anchors(page string) (names []string) {
	for _, m := range headingLine.FindAllStringSubmatch(page, -1) {
		names = append(names, strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return names
}

// has tells whether a file or directory of that name is in the tree.
func (t *Tree) has(name string) bool {
	for existing := range t.Texts {
		if existing == name || strings.HasPrefix(existing, name+"/") {
			return true
		}
	}
	return slices.Contains(t.others, name)
}
