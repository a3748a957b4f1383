package pyfmt

import (
	"encoding/json"
	"strings"

	"github.com/pgregent/regent/internal/base/pyjson"
)

// Decimal is a number that keeps all its digits; NaN and the like, which JSON lacks, are strings.
func Decimal(text string) pyjson.Value {
	if !json.Valid([]byte(text)) {
		return pyjson.String(text)
	}
	return pyjson.Number(text)
}

// Printed is the value as Python's print shows it: None, True, ['a', 1].
func Printed(v pyjson.Value) string { return v.Python(literal) }

func literal(v pyjson.Value) string {
	s, quote := v.Text(), "'"
	if !v.IsString() {
		return s
	}
	if strings.Contains(s, "'") && !strings.Contains(s, `"`) {
		quote = `"`
	}
	return quote + strings.NewReplacer(`\`, `\\`, quote, `\`+quote, "\n", `\n`, "\r", `\r`, "\t", `\t`).Replace(s) + quote
}
