package pgconf

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// pg_hba.conf cannot express "all roles except". So --hold puts a block before the operator's rules. The block repeats
// each rule, narrowed to the agent's roles, and then rejects all other roles. No role gains access that it did not
// have.

const (
	holdBegin = "# BEGIN regent --hold: applications are kept out until --open\n"
	holdEnd   = "# END regent --hold\n"
	// includeDepth is PostgreSQL's limit for nested files.
	includeDepth = 10
)

// HasHold reports whether the text of a pg_hba.conf has the block of a hold.
func HasHold(rules string) bool { return strings.Contains(rules, holdBegin) }

// WithoutHold takes that block out.
func WithoutHold(rules string) string {
	before, rest, begins := strings.Cut(rules, holdBegin)
	if _, after, ends := strings.Cut(rest, holdEnd); begins && ends {
		return before + after
	}
	return rules
}

// WithHold appends a block with these settings to the text of a configuration file. They win over all earlier lines.
func WithHold(conf string, settings map[string]string) string {
	return strings.TrimSuffix(conf, "\n") + "\n" + holdBegin + Format(settings) + holdEnd
}

// HoldRules builds the block for the rules of the file at path. Membership in a +group cannot be checked without a
// server, so rules that admit groups are left out, and the groups are returned.
func HoldRules(rules, path string, roles []string) (block string, groups []string) {
	var b strings.Builder
	b.WriteString(holdBegin)
	for _, r := range readRules(rules, path, includeDepth) {
		var mine []string
		if r.fields[len(r.fields)-1] == "reject" && strings.Contains(r.fields[2], "+") { // it admits no role, so it can stay as it is
			mine = append(mine, r.fields[2])
		}
		for _, role := range roles {
			if !slices.Contains(mine, r.fields[2]) && matchesRole(r.fields[2], role, r.dir, &groups, includeDepth) {
				mine = append(mine, `"`+strings.ReplaceAll(role, `"`, `""`)+`"`)
			}
		}
		if len(mine) > 0 {
			databases := nameFile.ReplaceAllStringFunc(r.fields[1], func(at string) string { // the rule may come from another directory
				comma, name, _ := strings.Cut(at, "@")
				return comma + "@" + RelativeTo(r.dir, name)
			})
			b.WriteString(strings.Join(slices.Concat([]string{r.fields[0], databases, strings.Join(mine, ",")}, r.fields[3:]), " ") + "\n")
		}
	}
	b.WriteString("local all,replication all reject\nhost all,replication all all reject\n" + holdEnd)
	return b.String(), slices.Compact(slices.Sorted(slices.Values(groups)))
}

type hbaRule struct {
	fields []string
	// dir is the directory of the rule's file.
	dir string
}

var (
	// hbaToken is a word, in which quotes protect blanks, commas and #; or a comment.
	hbaToken = regexp.MustCompile(`#.*|(?:"[^"]*"|[^\s,"#])+`)
	// hbaField is a list of such words: a blank may follow a comma.
	hbaField = regexp.MustCompile(`#.*|(?:"[^"]*"|,\s*|[^\s,"#])+`)
	nameFile = regexp.MustCompile(`(?:^|,\s*)@[^\s,"]+`)
)

// RelativeTo resolves a path from a configuration file against a directory.
func RelativeTo(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

func uncommented(found []string) []string {
	return slices.DeleteFunc(found, func(word string) bool { return word[0] == '#' })
}

// readRules parses the rules and follows includes. It skips what it cannot read, because PostgreSQL reads the same
// files and reports the errors.
func readRules(text, path string, depth int) (rules []hbaRule) {
	dir := filepath.Dir(path)
	for line := range strings.Lines(strings.NewReplacer("\\\r\n", "", "\\\n", "").Replace(text)) {
		fields := uncommented(hbaField.FindAllString(line, -1))
		if len(fields) >= 4 {
			rules = append(rules, hbaRule{fields, dir})
		}
		if len(fields) != 2 || depth == 0 || !strings.HasPrefix(fields[0], "include") {
			continue
		}
		files := []string{RelativeTo(dir, strings.Trim(fields[1], `"`))}
		if fields[0] == "include_dir" {
			files, _ = filepath.Glob(filepath.Join(files[0], "[^.]*.conf"))
		}
		for _, file := range files {
			b, _ := os.ReadFile(file)
			rules = append(rules, readRules(string(b), file, depth-1)...)
		}
	}
	return rules
}

// matchesRole reports whether a rule's list of users matches the role, and collects the groups in the list.
func matchesRole(list, role, dir string, groups *[]string, depth int) (matches bool) {
	for _, word := range uncommented(hbaToken.FindAllString(list, -1)) {
		name := strings.ReplaceAll(word, `"`, "")
		if quoted := len(word) > 1 && word[0] == '"' && word[len(word)-1] == '"'; quoted {
			name = strings.ReplaceAll(word[1:len(word)-1], `""`, `"`)
		}
		switch {
		case word == "all", name == role, word == "+"+role:
			matches = true
		case word[0] == '+':
			*groups = append(*groups, word)
		case word[0] == '@' && depth > 0:
			file := RelativeTo(dir, name[1:])
			b, _ := os.ReadFile(file)
			matches = matchesRole(string(b), role, filepath.Dir(file), groups, depth-1) || matches
		case strings.HasPrefix(name, "/"):
			found, _ := regexp.MatchString(name[1:], role) // a pattern that Go can't parse admits no role
			matches = matches || found
		}
	}
	return matches
}
