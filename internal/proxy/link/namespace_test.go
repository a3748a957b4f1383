package link

import "testing"

func TestALearnedAddressCountsOnlyInTheNamespaceOfTheConfiguredOnes(t *testing.T) {
	l := &Links{Access: func() Access { return Access{Members: []string{"configured"}} }}
	for _, step := range []struct {
		at, namespace string
		counts        bool
	}{
		{"configured", "live", true}, {"learned", "live", true}, {"learned", "", true}, {"learned", "copy", false},
		{"configured", "copy", true}, {"learned", "live", false},
	} {
		if err := l.checkNamespace(step.at, Notice{Namespace: step.namespace}); (err == nil) != step.counts {
			t.Errorf("%+v: %v", step, err)
		}
	}
}
