package fsm

import "slices"

// keepStatus publishes the holder's position and those of its slots, once a heartbeat.
func (e *effects) keepStatus() {
	v, at := e.view(), e.position()
	changed := at != v.Status.Optime || !slices.Equal(e.retained(), v.Status.RetainSlots)
	if changed && e.Lease.ID != "" && !e.Publish.Status && e.Now >= e.Publish.Again && at != 0 && !e.InFlight(WriteStatus{}) {
		e.Publish.Status = true
		e.order(WriteStatus{
			Optime: at, Lease: e.Lease.ID, Slots: e.slotPositions(), RetainSlots: e.retained(),
		})
	}
}
