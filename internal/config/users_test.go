package config

import (
	"slices"
	"testing"
)

func TestARoleWithASamplesPasswordIsUnsafe(t *testing.T) {
	for users, want := range map[string]bool{
		"{admin: {password: admin, options: [createrole]}}": true, "{a.b: {password: changeme}}": true,
		"{admin: {password: Tq7x1vvB}}": false, "{admin: {options: [createdb]}}": false, "{admin: }": false, "[admin]": false,
	} {
		c, err := Parse("patroni.yml", []byte("bootstrap: {users: "+users+"}"))
		if err != nil {
			t.Fatal(err)
		}
		if problems := Validate(c, Support{}); slices.ContainsFunc(problems, Problem.Unsafe) != want {
			t.Errorf("%s: %v", users, problems)
		}
	}
}
