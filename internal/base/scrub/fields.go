package scrub

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// content classifies what a field holds. Only the fields listed in contentOf are ever changed, because clients make
// decisions from names, positions and states.
type content int

const (
	data     content = iota
	verbatim         // data under keys that the operator chose
	prose            // a message for people
	settings         // a copy of settings
	secret           // a setting that is hidden as a whole
)

func contentOf(field string) content {
	switch field {
	case "why", "what", "do", "text", "reason", "fact", "note", "notes", "problem", "problems", "failing", "unusable", "unfit", "barred",
		"stranded", "status", "error", "unsure", "hole", "failure", "not_reused", "login_fails", "standstill":
		return prose
	case "tags":
		return verbatim
	case "raw", "config", "bootstrap_config", "pending_reason", "pending_restart_reason", "args":
		return settings
	default:
		return data
	}
}

// Answer hides the secrets in the messages of a JSON document, and in the copies of settings in it. It also learns
// secrets from those settings. All other bytes are unchanged. Input that is not JSON is cleaned with Text.
func (s *Scrubber) Answer(raw []byte) []byte {
	if !json.Valid(raw) {
		return []byte(s.Text(string(raw)))
	}
	return s.rewrite(raw, data)
}

// rewrite takes valid JSON.
func (s *Scrubber) rewrite(raw []byte, top content) []byte {
	out := make([]byte, 0, len(raw))
	outer, now := []content{top}, top
	for i := 0; i < len(raw); {
		end := i + 1
		switch c := raw[i]; {
		case c == '{' || c == '[':
			if now == settings && outer[len(outer)-1] != settings {
				var whole json.RawMessage
				_ = json.NewDecoder(bytes.NewReader(raw[i:])).Decode(&whole) // it is valid
				s.Study(whole)
			}
			outer = append(outer, now)
		case c == '}' || c == ']':
			now, outer = outer[len(outer)-1], outer[:len(outer)-1]
		case c == ',':
			now = outer[len(outer)-1]
		case c == '"':
			end = endOfString(raw, i)
			if rest := bytes.TrimLeft(raw[end:], " \t\r\n"); len(rest) > 0 && rest[0] == ':' {
				now = s.below(outer[len(outer)-1], string(raw[i+1:end-1]))
			} else if now != data && now != verbatim {
				out, i = append(out, s.cleanString(raw[i:end], now)...), end
				continue
			}
		case now == secret && (c == '-' || c >= '0' && c <= '9'):
			out, i = append(out, `"`+hidden+`"`...), len(raw)-len(bytes.TrimLeft(raw[i:], "+-.eE0123456789"))
			continue
		}
		out, i = append(out, raw[i:end]...), end
	}
	return out
}

func endOfString(raw []byte, quote int) int {
	i := quote + 1
	for ; raw[i] != '"'; i++ {
		if raw[i] == '\\' {
			i++
		}
	}
	return i + 1
}

// below returns the content class of a key in a mapping. The key may be a path.
func (s *Scrubber) below(mapping content, key string) content {
	switch {
	case mapping == secret || mapping == settings && s.isSecret(key):
		return secret
	case mapping == settings || mapping == verbatim:
		return mapping
	default:
		return contentOf(key[strings.LastIndexAny(key, "./")+1:])
	}
}

func (s *Scrubber) cleanString(quoted []byte, of content) []byte {
	var text string
	_ = json.Unmarshal(quoted, &text) // it is valid
	clean := hidden
	switch {
	case text == "":
		return quoted
	case of == secret:
	case of == settings && text[0] == '{' && json.Valid([]byte(text)):
		s.Study([]byte(text))
		clean = string(s.rewrite([]byte(text), settings))
	default:
		clean = s.Text(text)
	}
	if clean == text {
		return quoted
	}
	out, _ := json.Marshal(clean) // a string always has an encoding
	return out
}

// Error returns err with the secrets hidden in its message. errors.Is and errors.As see through it.
func (s *Scrubber) Error(err error) error {
	if err == nil {
		return nil
	}
	if clean := s.Text(err.Error()); clean != err.Error() {
		return &cleanError{clean, err}
	}
	return err
}

type cleanError struct {
	message string
	cause   error
}

// Error implements error.
func (e *cleanError) Error() string { return e.message }

// Unwrap returns the error as it was.
func (e *cleanError) Unwrap() error { return e.cause }

// Messages returns v with the secrets hidden in its messages, and in the values of parameters that wait for a restart.
// Messages are recognized by their JSON field names. Other settings and maps are unchanged. Nothing that v points to is
// modified.
func Messages[T any](s *Scrubber, v T) T {
	if clean, changed := s.walk(reflect.ValueOf(&v).Elem(), false); changed {
		reflect.ValueOf(&v).Elem().Set(clean)
	}
	return v
}

// walk returns a cleaned copy, if anything has to change.
func (s *Scrubber) walk(v reflect.Value, message bool) (out reflect.Value, changed bool) {
	switch kind := v.Kind(); {
	case kind == reflect.String && message && v.Type() == reflect.TypeFor[string]():
		clean := s.Text(v.String())
		return reflect.ValueOf(clean), clean != v.String()
	case kind == reflect.Interface && !v.IsNil():
		return s.walk(v.Elem(), message)
	case kind == reflect.Pointer && !v.IsNil():
		if clean, changed := s.walk(v.Elem(), message); changed {
			out = reflect.New(v.Type().Elem())
			out.Elem().Set(clean)
		}
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		if raw := v.Bytes(); message && json.Valid(raw) {
			clean := s.rewrite(raw, settings)
			return reflect.ValueOf(clean).Convert(v.Type()), !slices.Equal(clean, raw)
		}
	case kind == reflect.Slice:
		for i := range v.Len() {
			if clean, changed := s.walk(v.Index(i), message); changed {
				if !out.IsValid() {
					out = reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v)
				}
				out.Index(i).Set(clean)
			}
		}
	case kind == reflect.Struct:
		for _, f := range fieldsOf(v.Type()) {
			if clean, changed := s.walk(v.Field(f.index), f.message); changed {
				if !out.IsValid() {
					out = reflect.New(v.Type()).Elem()
					out.Set(v)
				}
				out.Field(f.index).Set(clean)
			}
		}
	}
	return out, out.IsValid()
}

type field struct {
	index   int
	message bool
}

// fields caches fieldsOf by type.
var fields sync.Map

func fieldsOf(t reflect.Type) []field {
	cached, _ := fields.Load(t)
	list, ok := cached.([]field)
	if ok {
		return list
	}
	for i := range t.NumField() {
		if f := t.Field(i); f.IsExported() {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			list = append(list, field{i, contentOf(name) == prose || name == "pending_reason"})
		}
	}
	fields.Store(t, list)
	return list
}
