package restclient

// The REST API answers commands in plain text, as Patroni does, and one status code covers several outcomes. Clients
// recognize an outcome by these words. They are protocol: members and commands of other releases use them too, so they
// can't be reworded.
const (
	// ReplyConditionsUnmet refuses a restart whose conditions don't apply to the member.
	ReplyConditionsUnmet = "restart conditions are not satisfied"
	// ReplyRestartFailed says that PostgreSQL has not come back.
	ReplyRestartFailed = "restart failed"
	// ReplyInProgress follows the name of the operation that is in the way.
	ReplyInProgress = " already in progress"
	// ReplyStatusUnknown follows "Switchover" or "Failover" if that may still happen.
	ReplyStatusUnknown = " status unknown"
	// ReplyAwaitsAgentRestart precedes the settings that a reload could not apply. Patroni doesn't send it.
	ReplyAwaitsAgentRestart = "; waiting for a restart of the agent: "
	// ReplyToApply precedes the settings for which an upgrade would restart the same binary. Patroni doesn't send it.
	ReplyToApply = ", to apply "
)
