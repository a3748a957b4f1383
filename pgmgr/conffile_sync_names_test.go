package pgmgr

import (
	"slices"
	"testing"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// FuzzMemberName checks that a valid name of a synchronous standby is read back unchanged from postgresql.conf and from
// the sync key.
func FuzzMemberName(f *testing.F) {
	for _, s := range []string{"any", "Knöten", `a"b'c\`, "%C3", "(", "1"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		name := events.NodeName(text)
		if name == "" || events.WhyNeverSync(name) != "" {
			return
		}
		setting, _ := pgconf.LastSetting(HeldNames{On: true, Text: events.SyncNames{Names: []events.NodeName{name}}.Text()}.lines(),
			GUCSyncNames)
		key := dcs.Decode(dcs.View{
			KVs: []dcs.KV{{Key: dcs.KeySync, Version: 1, Value: dcs.EncodeSync("p", 0, []events.NodeName{name})}},
		}).Sync
		for _, got := range [][]events.NodeName{events.ReadSyncNames(setting).Names, key.Standbys} {
			if !slices.Equal(got, []events.NodeName{name}) {
				t.Errorf("%q comes back as %q", name, got)
			}
		}
	})
}
