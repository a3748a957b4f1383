package instance

import (
	"slices"
	"strings"

	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// MethodMark is in the environment of a custom method, and so in that of a server that it starts.
const MethodMark = "REGENT_METHOD=1"

// HasPrivateServer reports whether the running server belongs to a tool, and is not this member's. Such a server is
// neither observed nor adopted. The member would otherwise take the leader lock for it, and the agent's session would
// block the smart shutdown that pg_upgrade waits for.
func (in *Instance) HasPrivateServer() bool {
	upgrades := in.postmasterHas("cmdline", "-b") && spec.ListensAt(in.Config().DataDir).Address == ""
	return upgrades || in.HasBootstrapServer()
}

// HasBootstrapServer reports whether a server runs that an unfinished bootstrap method has started, also under an
// earlier agent.
func (in *Instance) HasBootstrapServer() bool {
	if !in.postmasterHas("environ", MethodMark) {
		return false
	}
	k, marked := in.Marked()
	return marked && k.Verb == VerbMethod && !k.Whole
}

func (in *Instance) postmasterHas(file, word string) bool {
	pid := in.ForeignPostmaster()
	return pid != 0 && slices.Contains(strings.Split(pgproc.Process{PID: pid}.Read(file), "\x00"), word)
}
