package restclient

import (
	"fmt"
	"testing"
)

func TestRefusedParametersAreReportedWithTheirReasons(t *testing.T) {
	for parameters, want := range map[string]string{
		`"max_connections": 200`:  "",
		`"max_connections": "x"`:  `max_connections = x: it must be a number from 25, instead 100;`,
		`"wal_keep_size": "1MB"`:  `wal_keep_size = 1MB: at least one segment (16MB) must be kept, instead 128MB;`,
		`"listen_addresses": "*"`: "", // a warning, but not for its value
	} {
		got := ""
		for _, r := range RefusedParameters([]byte(`{"postgresql": {"parameters": {` + parameters + `}}}`)) {
			got += fmt.Sprintf("%s = %s: %s", r.Name, r.Value, r.Reason)
			if r.Instead != nil {
				got += ", instead " + *r.Instead
			}
			got += ";"
		}
		if got != want {
			t.Errorf("%s:\ngot  %s\nwant %s", parameters, got, want)
		}
	}
}
