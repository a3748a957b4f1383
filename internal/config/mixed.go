package config

import (
	"fmt"

	"github.com/pgregent/regent/events"
)

// KeptByAll returns an error if a member other than self would break a guarantee of the dynamic configuration. Patroni
// before 4.0 treats quorum mode as off.
func KeptByAll(shared []byte, members []events.Member, self events.NodeName) error {
	for _, m := range members {
		var major int
		if _, err := fmt.Sscanf(m.Version, "%d.", &major); err == nil && major < 4 && m.Regent == "" && m.Name != self {
			if d, _ := ParseDynamic(shared); d.SynchronousMode != "quorum" {
				return nil
			}
			return fmt.Errorf(
				"synchronous_mode is quorum, and %s is Patroni %s, which treats that as off and could be promoted without acknowledged commits; "+
					"set synchronous_mode to on until that member is replaced", m.Name, m.Version)
		}
	}
	return nil
}

// ChangeKeptByAll is like KeptByAll, but reports only what a change introduces.
func ChangeKeptByAll(before, after []byte, members []events.Member) error {
	if KeptByAll(before, members, "") != nil {
		return nil
	}
	return KeptByAll(after, members, "")
}
