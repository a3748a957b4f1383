package plan

import (
	"strings"
	"testing"
)

func TestVoters(t *testing.T) {
	// A host is NAME, or NAME@SITE. Names with w are witnesses, and those with V vote already.
	for hosts, want := range map[string]string{
		"a":                       "a",
		"a b":                     "two voters are worse than one",
		"V b":                     "two voters are worse than one",
		"a b w":                   "a, b, w",
		"a b c d":                 "a, b, c",
		"a b c w":                 "a, b, w",
		"a b c d e f":             "a, b, c, d, e",
		"V b c":                   "V, b, c",
		"V1 V2 V3 d e":            "V1, V2, V3",
		"V1 V2 V3 w":              "4 voters survive no more failures than 3",
		"V1 V2 V3 d w":            "V1, V2, V3, d, w",
		"a@x b@x c@y d@z":         "a, c, d",
		"a@x b@X c@y d@y w@z":     "a, b, c, d, w",
		"a@x b@x c@x d@y e@z":     "a, d, e",
		"a@x b@x c@x d@y e@y f@z": "a, b, d, e, f",
	} {
		var c Cluster
		for host := range strings.FieldsSeq(hosts) {
			name, site, _ := strings.Cut(host, "@")
			c.Hosts = append(c.Hosts, Host{Name: name, Site: site, Witness: name[0] == 'w', Voter: name[0] == 'V'})
		}
		if err := c.ChooseVoters(); err == nil && Names(c.Voters()) != want || err != nil && !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: %s, %v; want %s", hosts, Names(c.Voters()), err, want)
		}
	}
}
