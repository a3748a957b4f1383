package patronictl_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/internal/cli/clitest"
)

func TestTheRequestIsWrittenToTheStoreOnlyOverWhatWasRead(t *testing.T) {
	for name, c := range map[string]struct {
		before string // the request key when the cluster is read
		during string // what another client writes during the request to the member
		want   string // the key at the end
		told   string
	}{
		"no request yet":    {want: `{"leader":"pg00","member":"pg01"}`},
		"a cleared request": {before: `failover {}`, want: `{"leader":"pg00","member":"pg01"}`},
		"somebody was faster": {
			before: `failover {}`, during: `failover {"leader":"pg00","member":"pg02"}`,
			want: `{"leader":"pg00","member":"pg02"}`, told: "Another request was written",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := clitest.New(t)
			w.Set(c.before)
			w.Rest = []clitest.Answer{{Request: "POST http://h0:8008/switchover", Status: -1, Then: func() { w.Set(c.during) }}}
			var out, errs bytes.Buffer
			code := clitest.Execute(t.Context(), w.Env(strings.NewReader(""), &out, &errs), []string{"switchover", "--candidate", "pg01", "--force"})
			v, err := w.Client.View(t.Context(), dcs.Linearizable)
			if err != nil {
				t.Fatal(err)
			}
			kv, _ := v.Get(dcs.KeyFailover)
			if string(kv.Value) != c.want {
				t.Errorf("the key holds %s", kv.Value)
			}
			if (code != 0) != (c.told != "") || !strings.Contains(errs.String(), c.told) {
				t.Errorf("exit %d, stderr %s", code, errs.String())
			}
		})
	}
}

func TestAnUnknownOutcomeOfTheWriteIsSaid(t *testing.T) {
	w := clitest.New(t)
	w.Rest = []clitest.Answer{{Request: "POST http://h0:8008/switchover", Status: -1, Then: func() {
		w.Store.Inject(mem.Fault{Client: "ctl", Op: mem.OpCommit, Kind: mem.LoseReply})
	}}}
	var out, errs bytes.Buffer
	code := clitest.Execute(t.Context(), w.Env(strings.NewReader(""), &out, &errs), []string{"switchover", "--force"})
	if code != 1 || !strings.Contains(errs.String(), "It isn't known whether the request reached the store") {
		t.Errorf("exit %d, stderr %s", code, errs.String())
	}
}
