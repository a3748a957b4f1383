package scrub

import (
	"bytes"
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

const hidden = "***"

var (
	login = regexp.MustCompile(`://[^/\s"]*@`)
	// presented matches the ways in which HTTP clients are given a secret: curl -u, a header, and a signed URL.
	presented = regexp.MustCompile(
		`((?:^|\s)(?:-u|--user)[ =]*['"]?[A-Za-z][^\s:'"]*:|(?i:Authorization: *\w+ +|\bBearer +|[?&;][\w-]*sig(?:nature)?=))` +
			`([^\s'"&/\\][^\s'"&\\]*)`)
	// quoted matches the messages in which PostgreSQL repeats a stray word of pg_hba.conf, or a command. Log lines may be joined by " | ".
	quoted = regexp.MustCompile(`(not in name=value format: |unrecognized authentication option name: |failed archive command was: )[^\n]*?( \| \d{4}-| \| [A-Z]+: |\n|$)`)
)

// Words hides the secrets that can be recognized by the words before them.
func Words(text string) string { return (*Scrubber)(nil).Text(text) }

// Scrubber remembers the secrets that it has seen. The zero value is ready to use, and it is safe for concurrent use. A
// nil Scrubber learns nothing, and hides only what Words hides.
type Scrubber struct {
	mu      sync.RWMutex
	learned []string // the oldest first
	names   []string
	known   []string // the strings to search for, longest first, because one may contain another
	studied string   // the settings that were studied last; a journal repeats them
	// keys caches the checked keys, because a journal repeats a few of them a million times.
	keys sync.Map
}

const (
	// everyday are words that are common in logs, but that people use as passwords anyway.
	everyday = "postgresql patroni regent replicator replication replicas primary master standby leader rewind password secret " +
		"cluster database superuser true false none null"
	// maxLearned bounds the work for each text. Beyond it the oldest secrets are forgotten.
	maxLearned = 2000
	// A secret shorter than distinct is hidden only as a whole word.
	distinct = 8
	// shortest is the length from which a secret is learned.
	shortest = 4
)

// Learn adds secrets. Secrets of under four characters, and everyday words, are hidden only after a keyword. Hiding
// them everywhere would reveal what they are.
func (s *Scrubber) Learn(secrets ...string) {
	if s != nil {
		s.add(&s.learned,
			slices.DeleteFunc(slices.Clone(secrets), func(x string) bool { return len(x) < shortest || everydayWord(x) }))
	}
}

func everydayWord(secret string) bool {
	return strings.Contains(everyday, secret) || secret == "True" || secret == "False"
}

// Keep adds names that must stay readable, such as those of members. A secret that is part of such a name is hidden
// only after a keyword.
func (s *Scrubber) Keep(names ...string) {
	if s != nil {
		s.add(&s.names, names)
	}
}

func (s *Scrubber) add(list *[]string, items []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := len(*list)
	for _, item := range items[:min(len(items), maxLearned)] {
		if !slices.Contains(*list, item) {
			*list = append(*list, item)
		}
	}
	if len(*list) == before {
		return
	}
	*list = (*list)[max(len(*list)-maxLearned, 0):]
	names := strings.Join(s.names, "\n")
	s.known = nil // readers may still use the former slice
	for _, secret := range s.learned {
		if !strings.Contains(names, secret) {
			inJSON, _ := json.Marshal(secret) // a string always has an encoding
			inGo := strconv.Quote(secret)
			s.known = append(s.known, secret, string(inJSON[1:len(inJSON)-1]), inGo[1:len(inGo)-1])
		}
	}
	slices.SortFunc(s.known, func(a, b string) int { return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a, b)) })
	s.known = slices.Compact(s.known)
}

// Text hides the secrets in a message.
func (s *Scrubber) Text(text string) string {
	if s != nil && text != "" {
		s.mu.RLock()
		known := s.known
		s.mu.RUnlock()
		for _, secret := range known {
			text = hide(text, secret)
		}
	}
	if strings.Contains(text, "name=value format") || strings.Contains(text, "option name: ") || strings.Contains(text, "command was: ") {
		text = quoted.ReplaceAllString(text, "${1}"+hidden+"${2}")
	}
	if strings.Contains(text, "@") {
		text = login.ReplaceAllString(text, "://"+hidden+"@")
	}
	if mayPresent(text) {
		text = presented.ReplaceAllString(text, "${1}"+hidden)
	}
	var out []byte
	done := 0
	announced(text, func(from, to int) { out, done = append(append(out, text[done:from]...), hidden...), to })
	if done == 0 {
		return text
	}
	return string(out) + text[done:]
}

// mayPresent is a quick test that lets most texts skip a slow regular expression.
func mayPresent(text string) bool {
	return slices.ContainsFunc([]string{"-u", "uthorization:", "earer ", "ig=", "ignature="}, func(part string) bool {
		return strings.Contains(text, part)
	})
}

func hide(text, secret string) string {
	if len(secret) >= distinct || !strings.Contains(text, secret) {
		return strings.ReplaceAll(text, secret, hidden)
	}
	var out strings.Builder
	for at := 0; ; {
		i := strings.Index(text[at:], secret)
		if i < 0 {
			return out.String() + text[at:]
		}
		from, to := at+i, at+i+len(secret)
		if from > 0 && inWord(text[from-1]) || to < len(text) && inWord(text[to]) {
			out.WriteString(text[at:to])
		} else {
			out.WriteString(text[at:from] + hidden)
		}
		at = to
	}
}

func inWord(c byte) bool { return c >= '0' && c <= '9' || c|0x20 >= 'a' && c|0x20 <= 'z' }

// Document cleans every string in a JSON document, and any other input with Text. The result is for people to read. Use
// Answer for output that clients parse.
func (s *Scrubber) Document(raw []byte) []byte {
	var v any
	in := json.NewDecoder(bytes.NewReader(raw))
	in.UseNumber()
	if !json.Valid(raw) || in.Decode(&v) != nil {
		return []byte(s.Text(string(raw)))
	}
	out, _ := json.Marshal(s.value(v, false)) // what was decoded has an encoding
	return append(out, '\n')
}

func (s *Scrubber) value(v any, secret bool) any {
	switch x := v.(type) {
	case map[string]any:
		for key, item := range x {
			x[key] = s.value(item, secret || s.isSecret(key))
		}
	case []any:
		for i, item := range x {
			x[i] = s.value(item, secret)
		}
	case json.Number:
		if secret {
			return hidden
		}
	case string:
		if !secret && strings.HasPrefix(x, "{") && json.Valid([]byte(x)) { // settings within a string
			return strings.TrimSpace(string(s.Document([]byte(x))))
		}
		if !secret || x == "" {
			return s.Text(x)
		}
		s.Learn(slices.Concat(within(x), tokens(x), []string{x})...)
		return hidden
	}
	return v
}

func (s *Scrubber) isSecret(key string) bool {
	if s != nil {
		if secret, checked := s.keys.Load(key); checked {
			return secret == true
		}
	}
	secret := Names(key) || holdsCommand(key)
	if s != nil {
		s.keys.Store(key, secret)
	}
	return secret
}
