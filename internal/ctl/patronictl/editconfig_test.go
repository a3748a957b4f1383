package patronictl_test

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/ctl/ctltest"
)

func TestAChangeThatTheMembersFileOverridesIsNamed(t *testing.T) {
	for change, warns := range map[string]bool{
		"shared_buffers=2GB": true, "shared_buffers=1GB": false, "work_mem=8MB": false,
		"max_connections=300": false, // only the dynamic configuration counts
	} {
		w := ctltest.New(t)
		w.Set(`config {"ttl":30}`)
		w.Write("scope: demo\nname: pg00\nraft: {self_addr: '127.0.0.1:2222'}\n" +
			"postgresql: {parameters: {shared_buffers: 1GB, max_connections: 200}}\n")
		_, said, code := w.Run("edit-config", "--force", "-p", change)
		if code != 0 || strings.Contains(said, "does not change on pg00") != warns {
			t.Errorf("%s, exit code %d: %s", change, code, said)
		}
	}
}

func TestAClusterWithASlashInItsNameCanBeEdited(t *testing.T) {
	w := ctltest.New(t)
	w.Set(`config {"ttl":30}`)
	w.Write("scope: 15/main\nname: pg00\nraft: {self_addr: '127.0.0.1:2222'}\n")
	if out, said, _ := w.Run("edit-config"); out != "Not changed\n" {
		t.Errorf("%s%s", out, said)
	}
	if out, _, _ := w.Run("config", "validate", w.File()); strings.Contains(out, "slash") {
		t.Error(out)
	}
}
