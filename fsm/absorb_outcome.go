package fsm

import "github.com/pgregent/regent/events"

func absorbOutcome(e *effects, ev events.ActionFinished) {
	if !e.completed(ev.ID, ev.Action) {
		return
	}
	e.operationEnded(ev)
	e.calledStore(ev)
	switch ev.Action {
	case GrantLease{}.Kind():
		e.outcomeGrant(ev)
	case AcquireLeader{}.Kind():
		e.outcomeAcquire(ev)
	case ReleaseLeader{}.Kind(), HandOver{}.Kind(), AskPosition{}.Kind(), Stop{}.Kind():
		e.outcomeDemotion(ev)
	case ClaimInitialize{}.Kind(), Bootstrap{}.Kind(), PostBootstrap{}.Kind(), WriteInitialize{}.Kind(), StartPrimary{}.Kind():
		if ev.Action == (StartPrimary{}).Kind() {
			e.noteMadeWritable(ev.Class)
		}
		e.outcomeRevival(ev)
		e.outcomeBootstrap(ev)
	case Judge{}.Kind(), Rewind{}.Kind(), Clone{}.Kind(), StartStandby{}.Kind():
		e.outcomeRevival(ev)
		e.outcomeRejoin(ev)
	case Follow{}.Kind(), RestartStandby{}.Kind():
		e.outcomeFollow(ev)
	case SeizeLeader{}.Kind():
		e.outcomeSeize(ev)
	case RetakeLeader{}.Kind():
		e.readStore()
	case WriteTerm{}.Kind(), WriteBack{}.Kind():
		e.outcomeTerm(ev)
	case ProbePeers{}.Kind():
		e.outcomeLockCheck(ev)
	case RevokeDeposed{}.Kind():
		e.outcomeRevokeDeposed(ev)
	case Promote{}.Kind():
		e.outcomePromote(ev)
	case PublishMember{}.Kind(), WriteStatus{}.Kind():
		e.outcomePublish(ev)
	case WriteConfig{}.Kind():
		e.outcomeConfig(ev)
	case RevokeLease{}.Kind():
		e.outcomeRevoke(ev)
	case SyncSlots{}.Kind():
		e.outcomeSlots(ev)
	case Checkpoint{}.Kind():
		e.outcomeCheckpoint()
	case PrepareStop{}.Kind():
		e.outcomePrepare(ev)
	case BypassArchive{}.Kind():
		e.outcomeBypass()
	case AskFailsafe{}.Kind():
		e.Failsafe.EndRound(ev.ID)
	case WriteSync{}.Kind():
		e.outcomeWriteSync(ev)
	case SetSyncNames{}.Kind():
		e.outcomeSyncNames(ev)
	case Configure{}.Kind():
		e.outcomeConfigure(ev)
	case RequestFailover{}.Kind():
		e.outcomeRequest(ev)
	case Disarm{}.Kind():
		e.outcomeDisarm(ev)
	case OpenTarget{}.Kind(), GrantTarget{}.Kind(), RenewTarget{}.Kind(), CopyTarget{}.Kind(), AcquireTarget{}.Kind(),
		ClaimMove{}.Kind(), WithdrawMove{}.Kind(), SwitchStore{}.Kind(), SettleMove{}.Kind():
		e.outcomeMigration(ev)
	case ExtendFence{}.Kind():
		e.outcomeFence(ev)
	}
}
