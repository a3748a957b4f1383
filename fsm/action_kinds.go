package fsm

func (RefreshView) Kind() string       { return "refresh-view" }
func (RefreshView) traits() traits     { return traits{laneFree, anyMember, callsStore} }
func (GrantLease) Kind() string        { return "grant-lease" }
func (GrantLease) traits() traits      { return traits{laneFree, anyMember, callsStore} }
func (RenewLease) Kind() string        { return "renew-lease" }
func (RenewLease) traits() traits      { return traits{laneFree, anyMember, noStore} }
func (AcquireLeader) Kind() string     { return "acquire-leader" }
func (AcquireLeader) traits() traits   { return traits{laneFree, anyMember, callsStore} }
func (ReleaseLeader) Kind() string     { return "release-leader" }
func (ReleaseLeader) traits() traits   { return traits{laneFree, anyMember, callsStore} }
func (HandOver) Kind() string          { return "hand-over" }
func (HandOver) traits() traits        { return traits{laneFree, leaderOnly, callsStore} }
func (AskPosition) Kind() string       { return "ask-position" }
func (AskPosition) traits() traits     { return traits{laneFree, anyMember, noStore} }
func (ProbePeers) Kind() string        { return "probe-peers" }
func (ProbePeers) traits() traits      { return traits{laneFree, anyMember, noStore} }
func (PublishMember) Kind() string     { return "publish-member" }
func (PublishMember) traits() traits   { return traits{laneFree, anyMember, callsStore} }
func (ClaimInitialize) Kind() string   { return "claim-initialize" }
func (ClaimInitialize) traits() traits { return traits{laneFree, anyMember, callsStore} }
func (ClearInitialize) Kind() string   { return "clear-initialize" }
func (ClearInitialize) traits() traits { return traits{laneFree, anyMember, maintainsKey} }
func (WriteInitialize) Kind() string   { return "write-initialize" }
func (WriteInitialize) traits() traits { return traits{laneFree, anyMember, maintainsKey} }
func (WriteConfig) Kind() string       { return "write-config" }
func (WriteConfig) traits() traits     { return traits{laneFree, anyMember, maintainsKey} }
func (WriteStatus) Kind() string       { return "write-status" }
func (WriteStatus) traits() traits     { return traits{laneFree, leaderOnly, callsStore} }
func (WriteHistory) Kind() string      { return "write-history" }
func (WriteHistory) traits() traits    { return traits{laneFree, leaderOnly, maintainsKey} }
func (ClearFailover) Kind() string     { return "clear-failover" }
func (ClearFailover) traits() traits   { return traits{laneFree, anyMember, maintainsKey} }
func (RequestFailover) Kind() string   { return "request-failover" }
func (RequestFailover) traits() traits { return traits{laneFree, anyMember, callsStore} }
func (WriteSync) Kind() string         { return "write-sync" }
func (WriteSync) traits() traits       { return traits{laneFree, leaderOnly, maintainsKey} }
func (RevokeLease) Kind() string       { return "revoke-lease" }
func (RevokeLease) traits() traits     { return traits{laneFree, anyMember, callsStore} }
func (ObservePostgres) Kind() string   { return "observe-postgres" }
func (ObservePostgres) traits() traits { return traits{laneNoOutcome, anyMember, noStore} }
func (Bootstrap) Kind() string         { return "bootstrap" }
func (Bootstrap) traits() traits       { return traits{lanePostgres, anyMember, noStore} }
func (PostBootstrap) Kind() string     { return "post-bootstrap" }
func (PostBootstrap) traits() traits   { return traits{lanePostgres, anyMember, noStore} }
func (Clone) Kind() string             { return "clone" }
func (Clone) traits() traits           { return traits{lanePostgres, anyMember, noStore} }
func (StartStandby) Kind() string      { return "start-standby" }
func (StartStandby) traits() traits    { return traits{lanePostgres, anyMember, noStore} }
func (StartPrimary) Kind() string      { return "start-primary" }
func (StartPrimary) traits() traits    { return traits{lanePostgres, makesWritable, noStore} }
func (Stop) Kind() string              { return "stop" }
func (Stop) traits() traits            { return traits{lanePostgres, anyMember, noStore} }
func (Promote) Kind() string           { return "promote" }
func (Promote) traits() traits         { return traits{lanePostgres, makesWritable, noStore} }
func (SetSyncNames) Kind() string      { return "set-sync-names" }
func (SetSyncNames) traits() traits    { return traits{lanePostgres, leaderOnly, noStore} }
func (Follow) Kind() string            { return "follow" }
func (Follow) traits() traits          { return traits{lanePostgres, anyMember, noStore} }
func (RestartStandby) Kind() string    { return "restart-standby" }
func (RestartStandby) traits() traits  { return traits{lanePostgres, anyMember, noStore} }
func (Judge) Kind() string             { return "judge" }
func (Judge) traits() traits           { return traits{lanePostgres, anyMember, noStore} }
func (Rewind) Kind() string            { return "rewind" }
func (Rewind) traits() traits          { return traits{lanePostgres, anyMember, noStore} }
func (Checkpoint) Kind() string        { return "checkpoint" }
func (Checkpoint) traits() traits      { return traits{laneFree, anyMember, noStore} }
func (SyncSlots) Kind() string         { return "sync-slots" }
func (SyncSlots) traits() traits       { return traits{laneFree, anyMember, noStore} }
func (ExtendFence) Kind() string       { return "extend-fence" }
func (ExtendFence) traits() traits     { return traits{laneFree, leaderOnly, noStore} }
func (Disarm) Kind() string            { return "disarm" }
func (Disarm) traits() traits          { return traits{laneFree, anyMember, noStore} }
func (Cancel) Kind() string            { return "cancel" }
func (Cancel) traits() traits          { return traits{laneNoOutcome, anyMember, noStore} }
func (SetTimer) Kind() string          { return "set-timer" }
func (SetTimer) traits() traits        { return traits{laneNoOutcome, anyMember, noStore} }
func (Respond) Kind() string           { return "respond" }
func (Respond) traits() traits         { return traits{laneNoOutcome, anyMember, noStore} }
func (Exit) Kind() string              { return "exit" }
func (Exit) traits() traits            { return traits{laneNoOutcome, anyMember, noStore} }

func everyKind() []Action {
	return []Action{
		RefreshView{},
		GrantLease{},
		RenewLease{},
		AcquireLeader{},
		SeizeLeader{},
		RevokeDeposed{},
		ReleaseLeader{},
		HandOver{},
		RetakeLeader{},
		ClearLeader{},
		AskPosition{},
		ProbePeers{},
		PublishMember{},
		ClaimInitialize{},
		ClearInitialize{},
		WriteInitialize{},
		WriteConfig{},
		WriteStatus{},
		WriteHistory{},
		ClearFailover{},
		RequestFailover{},
		WriteSync{},
		RevokeLease{},
		ObservePostgres{},
		Bootstrap{},
		PostBootstrap{},
		Clone{},
		StartStandby{},
		StartPrimary{},
		Stop{},
		Promote{},
		SetSyncNames{},
		Follow{},
		RestartStandby{},
		Judge{},
		Rewind{},
		Checkpoint{},
		PrepareStop{},
		UnblockReplay{},
		BypassArchive{},
		EndBypass{},
		EndStream{},
		SyncSlots{},
		ExtendFence{},
		Disarm{},
		Cancel{},
		SetTimer{},
		Respond{},
		Exit{},
		OpenTarget{},
		ClaimMove{},
		WithdrawMove{},
		GrantTarget{},
		RenewTarget{},
		CopyTarget{},
		AcquireTarget{},
		SwitchStore{},
		SettleMove{},
		ChangeStore{},
		BeginAnew{},
		AskFailsafe{},
		WriteFailsafe{},
		WriteTerm{},
		WriteBack{},
		RestoreInitialize{},
		Configure{},
		Call{},
	}
}

func kindTraits(kind string) traits {
	for _, a := range everyKind() {
		if a.Kind() == kind {
			return a.traits()
		}
	}
	return traits{}
}

// Operation reports whether the action works on the server or its data directory;
// at most one such action runs at a time.
func Operation(a Action) bool { return a.traits().lane == lanePostgres }

// Silent reports whether the action has no outcome.
func Silent(a Action) bool { return a.traits().lane == laneNoOutcome }

// Stored reports whether the action calls the store.
func Stored(a Action) bool { return a.traits().store != noStore }
