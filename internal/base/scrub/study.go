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
	// neverPath are the names under which even a value that begins with a slash is a secret.
	neverPath = regexp.MustCompile(`(?i)(?:password|passwd|secret|token|access_key)$`)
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
		if name, value, _ := strings.Cut(pair, "="); holds(name, value) {
			s.Learn(value)
		}
	}
}

func holds(name, value string) bool {
	return Names(name) && (!strings.HasPrefix(value, "/") || neverPath.MatchString(name))
}

func secretsOf(key string, v any) (out []string) {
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
		if out = within(x); holds(key, x) {
			out = append(out, x)
		}
		if secretKey.MatchString(key) {
			out = append(out, tokens(x)...)
		}
	}
	return out
}

// within returns the secrets that follow a keyword in a line, with and without their quotes.
func within(line string) (out []string) {
	for _, match := range urlPassword.FindAllStringSubmatch(line, -1) {
		out = append(out, match[1])
	}
	for _, match := range presented.FindAllStringSubmatch(line, -1) {
		if !strings.HasPrefix(match[2], "$") {
			out = append(out, match[2])
		}
	}
	if !mayAnnounce(line) {
		return out
	}
	for _, match := range assigned.FindAllString(line, -1) {
		before, secret := announced(match)
		bare := strings.Trim(secret, `"'`)
		if name := strings.TrimRight(before, "= \t"); secret != "" && !strings.HasPrefix(bare, "$") && holds(name, bare) {
			out = append(out, bare)
		}
	}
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
