package plan

import (
	"strings"
	"testing"
)

func TestFreeTreesAndUsersKeepTheirComments(t *testing.T) {
	const text = `dynamic: # c1
    ttl: 30 # c2
    slots:
        a: {type: physical} # c3
users:
- name: ann # c4
- {name: bob} # c5
`
	for _, wanted := range []string{
		"dynamic: {ttl: 20, slots: {a: {type: physical}, b: {type: logical}}, ignore_slots: [{name: x}]}\nusers: [{name: bob}, {name: eve}]",
		"dynamic: {synchronous_mode: true, regent: {takeover_after: 5}}\nusers: [{name: ann, connection_limit: 3, settings: {work_mem: 1MB}}]",
	} {
		got := rewritten(t, text, func(c *Cluster) {
			*c = Cluster{}
			if err := Decode([]byte(wanted), c); err != nil {
				t.Fatal(err)
			}
		})
		if strings.Count(got, "# c") != 5 || strings.Contains(got, "could not keep") {
			t.Error(got)
		}
	}
}
