package session

import (
	"strconv"
	"strings"

	"github.com/pgregent/regent/dcs"
)

// CitusGroup is a group's number; empty: none is named. Each group is a cluster of its own, a level below the scope.
type CitusGroup string

func (g *CitusGroup) String() string { return string(*g) }

// Type implements pflag.Value.
func (g *CitusGroup) Type() string { return "integer" }

// Set implements pflag.Value.
func (g *CitusGroup) Set(text string) error {
	n, err := strconv.ParseUint(text, 10, 31)
	if err == nil {
		*g = CitusGroup(strconv.FormatUint(n, 10))
	}
	return err
}

// below is the path of the group's keys in the namespace.
func (g CitusGroup) below(scope string) string {
	if g == "" || scope == "" {
		return scope
	}
	return scope + "/" + string(g)
}

// Nested returns the clusters whose keys are under the view's prefix. They are Citus groups, or a namespace was
// mistaken for a scope.
func Nested(v dcs.View) (names []string) {
	for _, kv := range v.KVs {
		if name, ok := strings.CutSuffix(kv.Key, "/"+dcs.KeyInitialize); ok && !strings.HasPrefix(kv.Key, dcs.KeyMembers) {
			names = append(names, name)
		}
	}
	return names
}

// found refuses a view in which there is no cluster to work on.
func (s *Session) found(v dcs.View) error {
	t := s.Target
	_, own := v.Get(dcs.KeyInitialize)
	switch groups := Nested(v); {
	case len(groups) > 0 && !own:
		return Fail("For Citus clusters the --group must me specified: %s has %s", s.Name, Printable(strings.Join(groups, ", ")))
	case len(v.KVs) > 0 || !t.MustExist:
		return nil
	case t.Group != "":
		return Fail("Cluster %s has no group %s: only Citus clusters have groups", s.Name, t.Group)
	}
	return Fail("Cluster %s does not exist in this store: check its name and namespace, and that one of its agents has run", s.Name)
}
