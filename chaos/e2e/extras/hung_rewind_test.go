package extras

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

func TestTheAdviceOfAnAgentThatWaitsForAHungRewindWorks(t *testing.T) {
	testset.OnlyAll(t)
	c := newCluster(t)
	tool := c.bin + "/pg_rewind"
	original, err := os.Readlink(tool)
	// A tool that waits for a child counts as busy, like one that waits for the disk.
	hangs := `#!/bin/sh
		case "$*" in *--dry-run*|*--version*|*--help*) exec ` + original + ` "$@";; esac
		while kill -0 $PPID; do echo need to copy; sleep 1; done`
	c.Must(errors.Join(err, os.Remove(tool), os.WriteFile(tool, []byte(hangs), 0o700), c.PowerOn()))
	former, standby := c.settled()
	c.diverge(former)
	c.Must(former.KillNode())
	c.awaitPrimary(standby)
	c.Must(former.PowerOn())
	c.Await("pg_rewind changes the data", func() bool {
		marker, _ := os.ReadFile(former.RunDir() + "/unfinished.json") // there is none at first
		return bytes.Contains(marker, []byte(`"verb":"rewind"`)) && !bytes.Contains(marker, []byte("reading"))
	})
	c.Must(former.TellAgentToEnd())
	c.Await("the way out is logged", func() bool { return strings.Contains(c.Read(former.LogFile()), "`kill -9` the agent") })
	c.Must(former.KillAgent())
	c.Must(former.AwaitAgentEnd(c.Ctx))
	c.Must(former.PowerOn())
	c.Await("reinit is accepted", func() bool { return former.Reinitialize(c.Ctx) == nil })
	c.settled()
}
