package guard

// exitWithServer handles an agent's shutdown request while the server still runs, which happens only in maintenance
// mode. The keeper stays as long as the server runs (S4). It exits with the server, unless another agent has attached
// by then. Another tool, perhaps Patroni, may restart the server, and no keeper must be left to kill the new processes.
//
// A server that has a deadline is not affected. It stays guarded until it is down.
func (g *guard) exitWithServer() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.phase != running || g.armed != nil {
		return
	}
	g.agentLeft = true
	g.log.Info("the agent has shut down; the keeper will exit when the server stops", "pid", g.pid)
}

// exitAfterServer makes the keeper exit as exitWithServer has arranged. The postmaster is gone by now. After a clean
// exit only the logging collector may be left, and it exits by itself. After any other exit of a server that this
// keeper started, the killer has already run. Called with mu held.
func (g *guard) exitAfterServer() {
	g.log.Info("the server has stopped and no agent is attached; the keeper exits")
	g.phase, g.pid, g.closed = down, 0, true
	g.leave()
}
