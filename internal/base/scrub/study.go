package scrub

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"
)

var (
	urlPassword = regexp.MustCompile(`://[^/\s":]*:([^/\s"]*)@`)
	// token is a word that may be an access key: long, and no path or host name.
	token = regexp.MustCompile(`^[A-Za-z0-9+_]{16,}=*$`)
)

// Study learns the secrets of settings in JSON: values with a secret's name, and secrets within pg_hba lines, URLs and commands.
// It does not learn a command as a whole, because its error messages have to stay readable.
func (s *Scrubber) Study(settings []byte) {
	if s == nil || len(settings) == 0 {
		return
	}
	s.mu.RLock()
	same := s.studied == string(settings)
	s.mu.RUnlock()
	if same {
		return
	}
	var v any
	in := json.NewDecoder(bytes.NewReader(settings))
	in.UseNumber()
	if in.Decode(&v) != nil {
		v = string(settings)
	}
	s.Learn(secretsOf("", v)...)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.studied = string(settings)
}

// StudyEnvironment learns the values of variables with a secret's name. Scripts inherit them, and may print them.
func (s *Scrubber) StudyEnvironment(environ []string) {
	for _, pair := range environ {
		if name, value, _ := strings.Cut(pair, "="); Holds(name, value) {
			s.Learn(value)
		}
	}
}

func secretsOf(key string, v any) (out []string) {
	key = key[max(len(key)-100, 0):] // it is looked at for each item of a list
	switch x := v.(type) {
	case map[string]any:
		for name, item := range x {
			if key == "callbacks" {
				name = "command"
			}
			out = append(out, secretsOf(name, item)...)
		}
	case []any:
		for _, item := range x {
			out = append(out, secretsOf(key, item)...)
		}
	case json.Number:
		return secretsOf(key, x.String())
	case string:
		if len(x) < shortest {
			return nil
		}
		out = within(x)
		secret := Holds(key, x)
		if secret && !holdsCommand(key) {
			// A message may have only one line of a script's output.
			out = append(append(out, x), strings.FieldsFunc(x, func(r rune) bool { return r == '\n' || r == '\r' })...)
		}
		if secret || holdsCommand(key) {
			out = append(out, tokens(x)...)
		}
	}
	return out
}

// within returns the secrets that follow a keyword in a line, with and without their quotes.
func within(line string) (out []string) {
	if strings.Contains(line, "@") {
		for _, match := range urlPassword.FindAllStringSubmatch(line, -1) {
			out = append(out, match[1])
		}
	}
	if mayPresent(line) {
		for _, match := range presented.FindAllStringSubmatch(line, -1) {
			if !strings.HasPrefix(match[2], "$") {
				out = append(out, match[2])
			}
		}
	}
	announced(line, func(from, to int) {
		if bare := strings.Trim(line[from:to], `"'`); !strings.HasPrefix(bare, "$") {
			out = append(out, bare)
		}
	})
	return out
}

// tokens are the words of a command that look like keys.
func tokens(command string) (out []string) {
	for _, w := range strings.FieldsFunc(command, func(r rune) bool { return strings.ContainsRune(" \t\n'\"=:;", r) }) {
		if token.MatchString(w) && strings.ContainsAny(w, "0123456789") && strings.Count(w, "_") < 2 {
			out = append(out, w)
		}
	}
	return out
}
