package inspect

import (
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/pyjson"
)

// setUpkeep adds the reasons for the actions that a decision's rule did not order, if there are any.
func setUpkeep(decision *pyjson.Value, reasons []fsm.UpkeepReason) {
	if len(reasons) == 0 {
		return
	}
	list := pyjson.List()
	for _, r := range reasons {
		v := pyjson.Object()
		v.Set("index", pyjson.Int(int64(r.Index)))
		v.Set("action", pyjson.String(r.Action))
		v.Set("rule", pyjson.String(r.Rule))
		v.Set("text", pyjson.String(r.Text))
		list.Append(v)
	}
	decision.Set("upkeep", list)
}
