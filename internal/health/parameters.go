package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// Rejection is a configured parameter that is invalid.
type Rejection struct {
	Name string `json:"name"`
	// Value is empty if the name is unknown.
	Value  string `json:"value,omitempty"`
	Reason string `json:"reason"`
	// Instead is the value that applies in its place, if that is known.
	Instead *string `json:"instead,omitempty"`
}

// RejectedParameters returns one problem for each invalid value, however many members have it.
func RejectedParameters(scope string, reports []Report) (problems []Problem) {
	var told []Rejection
	for _, first := range reports {
		for _, bad := range first.Rejected {
			same := func(r Rejection) bool { return r.Name == bad.Name && r.Value == bad.Value }
			if !slices.ContainsFunc(told, same) {
				told, problems = append(told, bad), append(problems, bad.problem(reports, same))
			}
		}
	}
	fitToPlan(scope, reports, problems)
	return problems
}

func (bad Rejection) problem(reports []Report, same func(Rejection) bool) Problem {
	var members []events.NodeName
	var values []string
	where := map[string][]events.NodeName{}
	for _, r := range reports {
		i := slices.IndexFunc(r.Rejected, same)
		if i < 0 {
			continue
		}
		members = append(members, r.Member)
		if instead := r.Rejected[i].Instead; instead != nil {
			if where[*instead] = append(where[*instead], r.Member); len(where[*instead]) == 1 {
				values = append(values, *instead)
			}
		}
	}
	setting, effect := bad.Name, "it is ignored"
	if bad.Value != "" {
		setting += " = '" + bad.Value + "'"
	}
	for i, value := range values {
		values[i] = "'" + value + "'"
		if len(values) > 1 {
			values[i] += " on " + join(where[value])
		}
		effect = strings.Join(values[:i+1], " and ") + " applies instead"
	}
	p := Problem{Code: ParameterRejected, Severity: Warning, Cause: bad.Reason,
		Title: fmt.Sprintf("The parameter %s is rejected on %s: %s.", setting, join(members), effect),
		Remedy: "Correct or remove it with `regent edit-config`, or in the member's file: " +
			"`regent config explain " + bad.Name + "` says where."}
	if len(members) == 1 {
		p.Member = members[0]
	}
	return p
}
