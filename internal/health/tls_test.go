package health

import (
	"strings"
	"testing"
)

func TestAMemberBehindATLSErrorIsNotCalledDown(t *testing.T) {
	for name, c := range map[string]struct {
		hidden    func(trio) []*Report
		severity  Severity
		writable  Answer
		successor string
	}{
		"all":                     {func(w trio) []*Report { return []*Report{w.a, w.b, w.c} }, Critical, Unknown, "not known who would"},
		"the leader":              {func(w trio) []*Report { return []*Report{w.a} }, Critical, Unknown, "b would take over"},
		"the synchronous standby": {func(w trio) []*Report { return []*Report{w.b} }, Warning, Yes, "not known who would"},
		"another voter":           {func(w trio) []*Report { return []*Report{w.c} }, Warning, Yes, "b would take over"},
	} {
		w := newTrio()
		w.synchronous("b")
		w.b.Rules = w.a.Rules
		w.c.Rules = w.a.Rules
		w.voters(true, "a", "b", "c")
		w.a.StoreDown = nil
		hidden := c.hidden(w)
		for _, r := range hidden {
			*r = Report{Member: r.Member, Unreachable: "TLS error", TLS: &TLSFailure{"its authority is unknown", "set ctl.cacert"}}
		}
		a := Assess(*w.Cluster)
		text := strings.Join(a.Lines(func(Problem) bool { return true }), "\n")
		if a.Severity != c.severity || a.Writable != c.writable || len(a.Problems) != len(hidden) || !strings.Contains(text, c.successor) ||
			strings.Count(text, "[tls-failed]") != 1 || !strings.Contains(text, "its authority is unknown.\n  -> Set ctl.cacert.") {
			t.Errorf("%s: %s, writable: %s\n%s", name, a.Severity, a.Writable, text)
		}
	}
}
