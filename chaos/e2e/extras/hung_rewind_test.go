package extras

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/lab/testset"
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
	c.must(errors.Join(err, os.Remove(tool), os.WriteFile(tool, []byte(hangs), 0o700), c.PowerOn()))
	former, standby := c.settled()
	c.diverge(former)
	c.must(former.KillNode())
	c.awaitPrimary(standby)
	c.must(former.PowerOn())
	c.await("pg_rewind changes the data", func() bool {
		marker, _ := os.ReadFile(former.RunDir() + "/unfinished.json") // there is none at first
		return bytes.Contains(marker, []byte(`"verb":"rewind"`)) && !bytes.Contains(marker, []byte("reading"))
	})
	c.must(former.TellAgentToEnd())
	c.await("the way out is logged", func() bool { return strings.Contains(c.read(former.LogFile()), "`kill -9` the agent") })
	c.must(former.KillAgent())
	c.must(former.AwaitAgentEnd(c.ctx))
	c.must(former.PowerOn())
	c.await("reinit is accepted", func() bool { return former.Reinitialize(c.ctx) == nil })
	c.settled()
}
