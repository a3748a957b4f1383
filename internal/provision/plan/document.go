package plan

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Document is a YAML file, or a file of pgBackRest, PgBouncer or systemd.
//
// It is read as a set of settings, so that two versions can be compared and merged. A setting's key is its dotted path, as
// cluster.yml would have it.
type Document struct {
	// Values has one text for a plain value, and one for each item of a list or each repeat of an option.
	Values map[string][]string
	documentFormat
}

type documentFormat interface {
	// set gives a key the values, as the other document spells them. Without values, it removes the key.
	set(key string, values []string, like documentFormat)
	text() []byte
}

// ParseDocument fails for a file that has no settings, such as a certificate, and for one that can't be changed safely.
func ParseDocument(path string, text []byte) (Document, error) {
	switch filepath.Ext(path) {
	case ".yml":
		return parseYAML(text)
	case ".conf", ".ini":
		return parseINI(stanzaIn(path, text), text), nil
	}
	return Document{}, errors.New("it has no settings")
}

// stanzaIn returns the name of pgBackRest's file. A standby cluster's file has another cluster's stanza instead.
func stanzaIn(path string, text []byte) string {
	name := strings.TrimSuffix(filepath.Base(path), ".conf")
	if filepath.Base(filepath.Dir(path)) != "conf.d" || strings.Contains(string(text), "["+name+"]") {
		return name
	}
	for _, section := range regexp.MustCompile(`(?m)^\[([^:\]]+)\]`).FindAllSubmatch(text, -1) {
		if string(section[1]) != "global" {
			return string(section[1])
		}
	}
	return name
}

// Set changes a key that this document or the other has. Both are versions of one file.
func (d Document) Set(key string, values []string, like Document) {
	if !slices.Equal(d.Values[key], values) {
		d.Values[key] = values
		d.set(key, values, like.documentFormat)
	}
}

// Text is the file, with its comments.
func (d Document) Text() []byte { return d.text() }

// AcceptedPassword is the key that a host has only during a rotation.
const AcceptedPassword = "regent.raft.accept_password"

// Difference is a key with two different values.
type Difference struct {
	Key      string
	Old, New []string
}

// Compare returns the differences in the order of their keys.
func Compare(old, now Document) (all []Difference) {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(old.Values)), maps.Keys(now.Values))
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		if !slices.Equal(old.Values[key], now.Values[key]) {
			all = append(all, Difference{key, old.Values[key], now.Values[key]})
		}
	}
	return all
}

// CompareFiles returns nothing if a version can't be parsed.
func CompareFiles(path string, old, now []byte) []Difference {
	a, errA := ParseDocument(path, old)
	b, errB := ParseDocument(path, now)
	if errA != nil || errB != nil {
		return nil
	}
	return Compare(a, b)
}

// Without returns the items that the other list lacks.
func Without(items, other []string) []string {
	return slices.DeleteFunc(slices.Clone(items), func(item string) bool { return slices.Contains(other, item) })
}

// Lines shows a difference as a diff does, without secrets.
func (d Difference) Lines() (lines []string) {
	for _, text := range Without(d.Old, d.New) {
		lines = append(lines, "- "+d.Key+": "+Hide(d.Key, text))
	}
	for _, text := range Without(d.New, d.Old) {
		lines = append(lines, "+ "+d.Key+": "+Hide(d.Key, text))
	}
	if len(lines) == 0 {
		return []string{"~ " + d.Key + ": another order"}
	}
	return lines
}

// TakenAway returns what goes without a replacement, and without secrets. No rule of pg_hba replaces another.
func (d Difference) TakenAway() (gone []string) {
	if len(d.New) == 0 && d.Key != AcceptedPassword && !strings.Contains(d.Key, "bootstrap.") || d.Key == HBA {
		for _, text := range Without(d.Old, d.New) {
			gone = append(gone, d.Key+": "+Hide(d.Key, text))
		}
	}
	old, _ := strconv.Atoi(strings.Join(d.Old, "")) // anything else is no retention
	if now, err := strconv.Atoi(strings.Join(d.New, "")); err == nil && now < old && strings.Contains(d.Key, "-retention-") {
		gone = append(gone, fmt.Sprintf("the backups beyond %s: %d", d.Key, now))
	}
	return gone
}

var (
	secretKey  = regexp.MustCompile(`(?i)(pass(wd|word)?|token|key|auth)$|secret|passphrase|credential`)
	secretPart = regexp.MustCompile(`(?i)((?:pass|secret|token|key)\w*\s*=|--pass\w* ).*|(://)[^/\s]*@.*`)
)

// Hide replaces a value, or its end, if that may be a secret.
func Hide(key, text string) string {
	if secretKey.MatchString(key) {
		return "***"
	}
	return secretPart.ReplaceAllString(text, "$1$2***")
}

// MergeList applies to a list what has changed from base to next. A new item goes before its successor, because the
// order of rules matters.
func MergeList(base, own, next []string) []string {
	merged := Without(own, Without(base, next))
	before := 0
	for _, item := range next {
		before = max(before, slices.Index(merged, item)+1)
	}
	for _, item := range slices.Backward(next) {
		switch i := slices.Index(merged, item); {
		case i >= 0 && (i < before || slices.Contains(base, item) && sameOrder(base, next)):
			before = i
		case i >= 0:
			merged = slices.Insert(slices.Delete(merged, i, i+1), before, item)
		case !slices.Contains(base, item):
			merged = slices.Insert(merged, before, item)
		}
	}
	return merged
}

func sameOrder(a, b []string) bool {
	return slices.Equal(Without(a, Without(a, b)), Without(b, Without(b, a)))
}
