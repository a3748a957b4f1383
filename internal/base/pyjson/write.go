package pyjson

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf16"
)

// Compact is the form that Patroni writes to the DCS: no blanks.
func (v Value) Compact() []byte { return style{comma: ",", colon: ":"}.append(nil, v) }

// Spaced is the default form of Python's json.dumps, in which the REST API answers: a blank after each comma and colon.
func (v Value) Spaced() []byte { return style{comma: ", ", colon: ": "}.append(nil, v) }

// JSON is the form that commands print. It is Spaced, except that the character DEL is not escaped.
func (v Value) JSON() string {
	return string(style{comma: ", ", colon: ": ", rawDEL: true}.append(nil, v))
}

// Python returns the value as Python's str() shows it: None, True, ['a', 1]. The function spells the numbers, and the
// strings inside lists and objects.
func (v Value) Python(scalar func(Value) string) string {
	parts := make([]string, len(v.items))
	for i, item := range v.items {
		parts[i] = item.Python(scalar)
		if item.IsString() {
			parts[i] = scalar(item)
		}
		if v.IsObject() {
			parts[i] = scalar(String(v.keys[i])) + ": " + parts[i]
		}
	}
	switch v.kind {
	case KindNull:
		return "None"
	case KindBool:
		if v.truth {
			return "True"
		}
		return "False"
	case KindNumber:
		return scalar(v)
	case KindList:
		return "[" + strings.Join(parts, ", ") + "]"
	case KindObject:
		return "{" + strings.Join(parts, ", ") + "}"
	}
	return v.text
}

// AppendString quotes s as Python does, which differs from Go: everything outside printable ASCII is escaped, and < > & are not.
func AppendString(buf []byte, s string) []byte { return style{}.quote(buf, s) }

type style struct {
	comma, colon string
	rawDEL       bool
}

func (s style) append(buf []byte, v Value) []byte {
	switch v.kind {
	case KindBool:
		return strconv.AppendBool(buf, v.truth)
	case KindNumber:
		return append(buf, v.text...)
	case KindString:
		return s.quote(buf, v.text)
	case KindList:
		return append(s.items(append(buf, '['), v), ']')
	case KindObject:
		return append(s.items(append(buf, '{'), v), '}')
	default:
		return append(buf, "null"...)
	}
}

func (s style) items(buf []byte, v Value) []byte {
	for i, item := range v.items {
		if i > 0 {
			buf = append(buf, s.comma...)
		}
		if v.kind == KindObject {
			buf = append(s.quote(buf, v.keys[i]), s.colon...)
		}
		buf = s.append(buf, item)
	}
	return buf
}

func (s style) quote(buf []byte, text string) []byte {
	buf = append(buf, '"')
	for _, r := range text {
		switch {
		case r == '"' || r == '\\':
			buf = append(buf, '\\', byte(r))
		case r >= ' ' && r <= '~', r == 0x7f && s.rawDEL:
			buf = append(buf, byte(r))
		case r == '\n':
			buf = append(buf, `\n`...)
		case r == '\r':
			buf = append(buf, `\r`...)
		case r == '\t':
			buf = append(buf, `\t`...)
		case r == '\b':
			buf = append(buf, `\b`...)
		case r == '\f':
			buf = append(buf, `\f`...)
		case r > 0xffff:
			high, low := utf16.EncodeRune(r)
			buf = fmt.Appendf(buf, `\u%04x\u%04x`, high, low)
		default:
			buf = fmt.Appendf(buf, `\u%04x`, r)
		}
	}
	return append(buf, '"')
}

// FormatFloat spells a float as Python's repr does: 1.0 keeps its point, and an exponent is used from 1e16 and below 1e-4.
// It returns "" for infinity and NaN, which JSON lacks.
func FormatFloat(f float64) string {
	if math.IsInf(f, 0) || math.IsNaN(f) {
		return ""
	}
	if a := math.Abs(f); a != 0 && (a < 1e-4 || a >= 1e16) {
		return strconv.FormatFloat(f, 'e', -1, 64)
	}
	s := strconv.FormatFloat(f, 'f', -1, 64)
	if !strings.Contains(s, ".") {
		s += ".0"
	}
	return s
}

// CanonicalFloat spells a JSON number as Python prints it after reading it as a float, so that 1.50 becomes 1.5.
// A number that is out of range stays as it is.
func CanonicalFloat(spelling string) string {
	f, err := strconv.ParseFloat(spelling, 64)
	if s := FormatFloat(f); err == nil && s != "" {
		return s
	}
	return spelling
}
