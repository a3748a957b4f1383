package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// mapping reads the body as a JSON mapping.
func (r *request) mapping(optional bool) (fields, []byte, *reply) {
	body, refusal := r.read(optional)
	if refusal != nil {
		return nil, nil, refusal
	}
	return mappingOf(body, optional, nil)
}

// configuration reads a body that changes or replaces the stored configuration, and so may be as large as that.
func (r *request) configuration(stored []byte) ([]byte, *reply) {
	body, refusal := r.read(false)
	if refusal == nil {
		_, body, refusal = mappingOf(body, false, stored)
	}
	return body, refusal
}

func mappingOf(body []byte, optional bool, stored []byte) (fields, []byte, *reply) {
	switch {
	case len(body) == 0 && optional:
		return nil, nil, nil
	case len(body) == 0:
		return nil, nil, badRequest("The body is empty, and must be a JSON object")
	}
	// Check the limits first: they bound the time of all later work on the body.
	if err := yamltree.CheckSize(body, stored); err != nil {
		return nil, nil, badRequest("The body is too large: " + err.Error())
	}
	if err := yamltree.CheckJSON(body); err != nil {
		return nil, nil, badRequest("The body can't be read as JSON: " + err.Error())
	}
	f, err := readFields(body)
	switch {
	case err != nil:
		return nil, nil, badRequest("The body must be a JSON object")
	case len(f) == 0 && !optional:
		return nil, nil, badRequest("The body is an empty JSON object")
	}
	return f, body, nil
}

// decode reads the body into a struct.
func (r *request) decode(into any) *reply {
	body, refusal := r.read(false)
	if refusal != nil {
		return refusal
	}
	var wrong *json.UnmarshalTypeError
	switch err := json.Unmarshal(body, into); {
	case err == nil:
		return nil
	case !errors.As(err, &wrong):
		return badRequest(fmt.Sprint("The body can't be read as JSON: ", yamltree.CheckJSON(body)))
	case wrong.Field == "":
		return badRequest("The body must be a JSON object")
	default:
		kind, _, _ := strings.Cut(wrong.Value, " ") // a number's value follows
		return badRequest(fmt.Sprintf("%s can't be this JSON %s", wrong.Field, kind))
	}
}
