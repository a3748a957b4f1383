package pyfmt

import (
	"fmt"
	"strings"

	"github.com/pgregent/regent/internal/base/pyjson"
)

// Parse reads one JSON document, and spells its numbers as Python prints them.
func Parse(raw []byte) (pyjson.Value, error) {
	v, err := pyjson.Parse(raw)
	if err != nil {
		return v, fmt.Errorf("parse json: %w", err)
	}
	return respell(v), nil
}

// respell rewrites the numbers in a value as Python prints them. It changes lists and objects in place.
func respell(v pyjson.Value) pyjson.Value {
	for i, item := range v.Items() {
		v.Items()[i] = respell(item)
	}
	switch {
	case v.Kind() != pyjson.KindNumber:
		return v
	case v.Text() == "-0":
		return pyjson.Int(0)
	case strings.ContainsAny(v.Text(), ".eE"):
		return pyjson.Number(pyjson.CanonicalFloat(v.Text()))
	}
	return v
}
