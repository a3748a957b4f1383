package pgmgr

import (
	"slices"
	"strings"

	"github.com/pgregent/regent/pgmgr/pgproc"
)

// MethodMark is in the environment of a custom method, and so in that of a server that it starts.
const MethodMark = "REGENT_METHOD=1"

// HasPrivateServer reports whether the running server belongs to a tool, and is not this member's. Such a server is
// neither observed nor adopted. The member would otherwise take the leader lock for it, and the agent's session would
// block the smart shutdown that pg_upgrade waits for.
func (m *Manager) HasPrivateServer() bool {
	upgrades := m.postmasterHas("cmdline", "-b") && ListensAt(m.Config().DataDir).Address == ""
	return upgrades || m.hasBootstrapServer()
}

// hasBootstrapServer reports whether a server runs that an unfinished bootstrap method has started, also under an
// earlier agent.
func (m *Manager) hasBootstrapServer() bool {
	if !m.postmasterHas("environ", MethodMark) {
		return false
	}
	k, marked := m.Marked()
	return marked && k.Verb == VerbMethod && !k.Whole
}

func (m *Manager) postmasterHas(file, word string) bool {
	pid := m.ForeignPostmaster()
	return pid != 0 && slices.Contains(strings.Split(pgproc.Process{PID: pid}.Read(file), "\x00"), word)
}
