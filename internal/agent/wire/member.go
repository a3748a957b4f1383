package wire

import (
	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// encodeMember returns the value of a member's key.
func encodeMember(m events.Member) []byte {
	return dcs.EncodeMember(dcs.MemberData{
		ConnURL: m.ConnURL, ProxyURL: m.ProxyURL, APIURL: m.APIURL, State: m.State, Role: m.Role, Version: m.Version,
		CheckpointPending: m.CheckpointPending, Tags: dcs.PublishedTags(m.Tags.Raw), PendingRestart: m.PendingRestart,
		XLogLocation: m.XLogLocation, ReceiveLSN: m.ReceiveLSN, ReplayLSN: m.ReplayLSN, ReplicationState: m.ReplicationState,
		Timeline: m.Timeline, Pause: m.Pause, Site: m.Site,
		Regent: m.Regent, HandOff: m.HandOff, Takeover: m.Takeover, Archive: m.Archive, ScheduledRestart: m.ScheduledRestart, Unfit: m.Unfit,
		Unfenced: m.Unfenced,
		DataID:   m.DataID, Impostors: m.Impostors, LeaderCheck: m.LeaderCheck, TakeoverInFailsafe: m.TakeoverInFailsafe,
		Slots: m.Slots, ApplyDelay: m.ApplyDelay, AwaitsDelay: m.AwaitsDelay, LocalCommit: m.LocalCommit, Rewinds: m.Rewinds,
		Misconfigured: m.Misconfigured, ExactUnder: m.ExactUnder,
		RestartDue: m.RestartDue, PlannedStop: m.PlannedStop, ArchiveBypass: m.ArchiveBypass, AwaitsArchive: m.AwaitsArchive,
		Move: m.Move, Outage: m.Outage, GivenUp: m.GivenUp, Stranded: m.Stranded, Relay: m.Relay, StandbyCluster: m.StandbyCluster,
		StuckSlots: m.StuckSlots, Lost: m.Lost,
		Barred: m.Barred, Orphan: m.Orphan, PendingRestartReason: m.PendingReason,
	})
}
