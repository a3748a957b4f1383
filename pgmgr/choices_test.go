package pgmgr

import (
	"encoding/json"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestAResultHasEachChoiceWithItsFacts(t *testing.T) {
	var r events.Result
	ctx := RecordChoices(t.Context(), &r)
	if got, _ := json.Marshal(r); string(got) != "{}" {
		t.Errorf("without a choice: %s", got)
	}
	if choosePin(ctx, events.PinFacts{Cluster: 1}) != 0 || choosePin(ctx, events.PinFacts{Local: 1, Refused: 3}) != 1 ||
		!chooseHold(ctx, events.HoldFacts{Slot: "cdc"}) || !chooseHold(t.Context(), events.HoldFacts{Slot: "unrecorded"}) {
		t.Error("an operation does not get the rules' answers")
	}
	const want = `{"choices":{"pins":[{"cluster":1,"pin":0},{"local":1,"refused":3,"pin":1}],"holds":[{"slot":"cdc","hold":true}]}}`
	if got, _ := json.Marshal(r); string(got) != want {
		t.Errorf("got %s", got)
	}
}
