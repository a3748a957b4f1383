package dcs

import (
	"sort"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pyjson"
)

func decodeStatus(v View) events.Status {
	kv, ok := v.Get(KeyStatus)
	if !ok {
		// Before Patroni 2.1 the position had a key of its own.
		old, _ := v.Get(KeyOptime)
		return events.Status{Optime: lsnOf(ofRaw(old.Value))}
	}
	out := events.Status{Version: kv.Version}
	doc := ofRaw(kv.Value)
	if doc.Kind() == pyjson.KindNumber {
		out.Optime = lsnOf(doc)
		return out
	}
	out.Optime = lsnOf(doc.Get("optime"))
	retain := doc.Get("retain_slots")
	if retain.IsString() { // a JSON text inside JSON is accepted as well
		retain = ofRaw([]byte(retain.Text()))
	}
	if retain.Kind() == pyjson.KindList {
		for _, item := range retain.Items() {
			if item.Str() != "" {
				out.RetainSlots = append(out.RetainSlots, item.Str())
			}
		}
		sort.Strings(out.RetainSlots)
	}
	out.CurrentSite = events.Site(doc.Get("current_site").Str())
	out.Slots = decodeSlots(doc.Get("slots"))
	out.SyncData = decodeSyncData(doc.Get(fieldSyncData))
	out.SlotLosses = listOf[events.SlotLoss](doc, fieldSlotLosses)
	out.Final = decodeFinal(doc.Get(fieldFinal), out.Optime)
	return out
}

// decodeSlots skips entries that are not positions.
func decodeSlots(v pyjson.Value) (out []events.SlotAt) {
	if v.IsString() {
		v = ofRaw([]byte(v.Text()))
	}
	for i, name := range v.Keys() {
		if lsn := lsnOf(v.Items()[i]); lsn != 0 {
			out = append(out, events.SlotAt{Name: name, LSN: lsn})
		}
	}
	sort.Slice(out, func(i, j int) bool { return out[i].Name < out[j].Name })
	return out
}

// decodeFinal reads where the last leader stopped. If optime differs from that, another member has led since, and the
// result is nil.
func decodeFinal(v pyjson.Value, optime events.LSN) *events.FinalPosition {
	lsn, _ := v.Get("lsn").Integer()
	timeline, _ := v.Get("timeline").Integer()
	if lsn == 0 || timeline <= 0 || lsnOf(v.Get("end")) != optime {
		return nil
	}
	f := &events.FinalPosition{LSN: lsnOf(v.Get("lsn")), End: optime, Timeline: events.Timeline(timeline)}
	f.ShutdownAt, _ = v.Get("shutdown_at").Integer()
	f.Planned, f.Open, f.Vouched = v.Has("planned"), v.Has("open"), v.Has("vouched")
	for _, item := range v.Get("holders").Items() {
		f.Holders = append(f.Holders, events.NodeName(item.Str()))
	}
	return f
}
