package agent

// Ask exposes ask to the tests that have real servers.
var Ask = (*Agent).ask
