package patronictl_test

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/cli/clitest"
)

func TestAChangeThatTheMembersFileOverridesIsNamed(t *testing.T) {
	for change, warns := range map[string]bool{
		"shared_buffers=2GB": true, "shared_buffers=1GB": false, "work_mem=8MB": false,
		"max_connections=300": false, // only the dynamic configuration counts
	} {
		w := clitest.New(t)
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
	w := clitest.New(t)
	w.Set(`config {"ttl":30}`)
	w.Write("scope: 15/main\nname: pg00\nraft: {self_addr: '127.0.0.1:2222'}\n")
	if out, said, _ := w.Run("edit-config"); out != "Not changed\n" {
		t.Errorf("%s%s", out, said)
	}
	if out, _, _ := w.Run("config", "validate", w.File()); strings.Contains(out, "slash") {
		t.Error(out)
	}
}

func TestAdviceOnAJoinedMemberNamesThePlan(t *testing.T) {
	w := clitest.New(t)
	w.Set(`config {"ttl":30}`)
	w.Write("scope: demo\nname: pg00\nraft: {self_addr: '127.0.0.1:2222'}\npostgresql: {parameters: {shared_buffers: 1GB}}\n")
	w.WriteAs("joined", "")
	for command, want := range map[string]int{"edit-config --force -p shared_buffers=2GB": 0, "switchover --force --site west": 1} {
		w.Set(`members/pg01 {"api_url":"http://h1:8008/patroni","state":"running","site":"west"}`)
		_, said, code := w.Run(strings.Fields(command)...)
		if code != want || !strings.Contains(said, "cluster.yml") || !strings.Contains(said, "`regent apply demo`") {
			t.Errorf("%s, exit code %d: %s", command, code, said)
		}
	}
}
