package dcs

import (
	"sort"

	"github.com/pgregent/regent/events"
)

func decodeStatus(v View) events.Status {
	kv, ok := v.Get(KeyStatus)
	if !ok {
		// Before 2.1 the position stood alone, in a key of its own.
		old, _ := v.Get(KeyOptime)
		lsn, _ := ofRaw(old.Value).integer()
		return events.Status{Optime: toLSN(lsn)}
	}
	out := events.Status{Version: kv.Version}
	doc := ofRaw(kv.Value)
	if doc.kind == number {
		lsn, _ := doc.integer()
		out.Optime = toLSN(lsn)
		return out
	}
	lsn, _ := doc.get("optime").integer()
	out.Optime = toLSN(lsn)
	retain := doc.get("retain_slots")
	if retain.kind == text { // a JSON text inside JSON is accepted as well
		retain = ofRaw([]byte(retain.text))
	}
	if retain.kind == list {
		for _, item := range retain.items {
			if item.str() != "" {
				out.RetainSlots = append(out.RetainSlots, item.str())
			}
		}
		sort.Strings(out.RetainSlots)
	}
	out.Slots = decodeSlots(doc.get("slots"))
	out.SyncData = decodeSyncData(doc.get(fieldSyncData))
	out.SlotLosses = listOf[events.SlotLoss](doc, fieldSlotLosses)
	out.Final = decodeFinal(doc.get(fieldFinal), out.Optime)
	return out
}

// decodeSlots leaves out what is no position.
func decodeSlots(v value) (out []events.SlotAt) {
	if v.kind == text {
		v = ofRaw([]byte(v.text))
	}
	for i, name := range v.keys {
		if lsn, _ := v.items[i].integer(); toLSN(lsn) != 0 {
			out = append(out, events.SlotAt{Name: name, LSN: toLSN(lsn)})
		}
	}
	sort.Slice(out, func(i, j int) bool { return out[i].Name < out[j].Name })
	return out
}

// decodeFinal reads where the last leader stopped. Somebody has led since if the position beside it is another.
func decodeFinal(v value, optime events.LSN) *events.FinalPosition {
	lsn, _ := v.get("lsn").integer()
	end, _ := v.get("end").integer()
	timeline, _ := v.get("timeline").integer()
	if lsn == 0 || timeline <= 0 || toLSN(end) != optime {
		return nil
	}
	f := &events.FinalPosition{LSN: toLSN(lsn), End: optime, Timeline: events.Timeline(timeline)}
	f.Planned, f.Open = v.has("planned"), v.has("open")
	for _, item := range v.get("holders").items {
		f.Holders = append(f.Holders, events.NodeName(item.str()))
	}
	return f
}
