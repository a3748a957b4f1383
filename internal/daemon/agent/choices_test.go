package agent

import (
	"encoding/json"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestAResultHasEachChoiceWithItsFacts(t *testing.T) {
	var r events.Result
	if got, _ := json.Marshal(r); string(got) != "{}" {
		t.Errorf("without a choice: %s", got)
	}
	rules := journaledRules{&r}
	if rules.Pin(events.PinFacts{Cluster: 1}) != 0 || rules.Pin(events.PinFacts{Local: 1, Refused: 3}) != 1 ||
		!rules.Hold(events.HoldFacts{Slot: "cdc"}) {
		t.Error("pgmgr does not get the rules' answers")
	}
	const want = `{"choices":{"pins":[{"cluster":1,"pin":0},{"local":1,"refused":3,"pin":1}],"holds":[{"slot":"cdc","hold":true}]}}`
	if got, _ := json.Marshal(r); string(got) != want {
		t.Errorf("got %s", got)
	}
}
