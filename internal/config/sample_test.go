package config

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/config/yamltree"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// testdata/sample.yml is a configuration as it is pasted from a web page: with tabs
// and with keys beside the section they belong to. As printed it must be refused with a
// place and a remedy; with both corrected it must do what it says.

func TestTheSampleAsPrintedIsRefusedWithPlaceAndRemedy(t *testing.T) {
	text, err := os.ReadFile("testdata/as_printed.yml.txt")
	if err != nil {
		t.Fatal(err)
	}
	_, err = Parse("/etc/patroni.yml", text)
	want := "/etc/patroni.yml:6:1: not readable as YAML: found character that cannot start any token — " +
		"indent with spaces, not tabs, and quote a value that begins with @, ` or %"
	if err == nil || err.Error() != want {
		t.Fatalf("got  %v\nwant %s", err, want)
	}
	c, err := Parse("/etc/patroni.yml", []byte(strings.ReplaceAll(string(text), "\t", "    ")))
	if err != nil {
		t.Fatalf("with the blanks that were advised: %v", err)
	}
	found := problemLines(Validate(c, Support{Stores: []string{"etcd3"}}))
	if n := strings.Count(found, "bootstrap.ttl, loop_wait,"); n != 1 || strings.Count(found, "not under it") != 1 {
		t.Fatalf("one lost indentation must be one finding, with the names of the keys:%s", found)
	}
}

func loadDocument(t *testing.T) *Config {
	t.Helper()
	c, err := Load("testdata/sample.yml", nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestTheSampleCorrectedRunsWhereItsStoreIsBuiltIn(t *testing.T) {
	c := loadDocument(t)
	problems := Validate(c, Support{Stores: []string{"raft", "etcd3"}})
	if worst, _ := Worst(problems); worst != Notice {
		t.Fatalf("the worst finding is %v:%s", worst, problemLines(problems))
	}
	for _, line := range StartLines(problems) {
		if strings.HasPrefix(line, "settings without effect") || strings.HasPrefix(line, "unknown settings") {
			t.Errorf("the agent says %q", line)
		}
	}
	if _, problems := ParseDynamic(c.Bootstrap.DCS); Errors(problems) != nil {
		t.Fatalf("bootstrap.dcs: %v", Errors(problems))
	}
}

func TestTheSampleCorrectedNamesItsStoreWhereItIsNot(t *testing.T) {
	err := Errors(Validate(loadDocument(t), Support{Stores: []string{"raft"}}))
	want := "configuration refused:\ntestdata/sample.yml:10:3: etcd3 is a store that isn't built in — this build has: raft"
	if err == nil || err.Error() != want {
		t.Fatalf("got  %v\nwant %s", err, want)
	}
}

func TestTheSampleCorrectedMeansWhatItSays(t *testing.T) {
	c := loadDocument(t)
	d, _ := ParseDynamic(c.Bootstrap.DCS)
	s, _ := Effective(c, d, 150000)
	command := map[string]string{}
	for _, p := range s.CommandLine {
		command[p.Key] = p.Value
	}
	for _, check := range []struct {
		what      string
		got, want any
	}{
		{"scope", c.Scope, "pgsql"},
		{"name", string(c.Name), "pg01"},
		{"namespace", c.Namespace, "/service"},
		{"api_url", c.REST.URL(), "http://172.1.1.197:8008/patroni"},
		{"listen", c.REST.Listen.String(), "0.0.0.0:8008"},
		{"data_dir", s.Postgres.DataDir, "/var/lib/pgsql/12/data"},
		{"run_dir", c.Regent.RunDir, "/var/lib/pgsql/12/data.regent"},
		{"initdb", fmt.Sprint(c.Bootstrap.InitDB[0], c.Bootstrap.InitDB[3]), "{encoding UTF8} {data-checksums }"},
		{"hba", len(c.Bootstrap.PgHBA), 2},
		{"basebackup", fmt.Sprint(s.Postgres.Basebackup[0]), "{max-rate 100M}"},
		{"password", s.Postgres.Superuser.Password.Reveal(), "123456"},
		{"ttl", d.TTL, 30 * time.Second},
		{"start timeout", d.PrimaryStartTimeout, 300 * time.Second},
		{"sync", d.SynchronousMode, "off"},
		{"rewind", s.Postgres.UsePgRewind, true},
		{"wal_level", command["wal_level"], "logical"},
		{"max_connections", command["max_connections"], "200"},
		{"port", command["port"], "5432"},
		{"wal_keep_size", s.Postgres.Parameters["wal_keep_size"], "1600MB"},
		{"dotted", s.Postgres.Parameters["pg_stat_log.track_utility"], "true"},
		{"restore_command", s.Postgres.RecoveryConf["restore_command"], "DATE=`date +%Y%m%d`;DIR=\"/back/$DATE\";cp $DIR/%f %p"},
		{"no targets", len(s.Postgres.RecoveryConf), 1},
		{"published tags", string(c.Tags.Raw), ""},
	} {
		if check.got != check.want {
			t.Errorf("%s: %v, want %v", check.what, check.got, check.want)
		}
	}
	for _, gone := range []string{
		"listen_addresses", "port", "recovery_target_time", "recovery_target_timeline", "restore_command", "wal_keep_segments",
	} {
		if v, ok := s.Postgres.Parameters[gone]; ok {
			t.Errorf("%s=%s would be in postgresql.conf", gone, v)
		}
	}
	// The store gets the file's own key names, in the file's order.
	if got := string(c.Bootstrap.DCS); !strings.HasPrefix(got,
		`{"ttl":30,"loop_wait":10,"retry_timeout":10,"maximum_lag_on_failover":1048576,"master_start_timeout":300,`) {
		t.Errorf("bootstrap.dcs is %s", got)
	}
}

func TestLoadSources(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	file := write("one.yml", "scope: fromfile\nname: a\n")
	write("d/10-base.yml", "scope: base\nname: base\ntags: {zone: eu, clonefrom: true}\n")
	write("d/20-local.yaml", "name: local\ntags: {clonefrom: null}\n")
	write("d/30-empty.yml", "# nothing\n")
	write("d/ignored.conf", "scope: wrong\n")
	write("bad/1.yml", "scope:\n\tx\n")
	write("bad/2.yml", "- list\n")
	missing := filepath.Join(dir, "none.yml")
	for _, c := range []struct {
		what, path  string
		environ     []string
		scope, name string
		tags        string
		err         string
	}{
		{"a file", file, nil, "fromfile", "a", "", ""},
		{"a file and the environment", file, []string{"PATRONI_SCOPE=env", "PATRONI_NAME=", "HOME=/x"}, "env", "a", "", ""},
		{"a directory", filepath.Join(dir, "d"), nil, "base", "local", `{"zone":"eu"}`, ""},
		{"the variable", missing, []string{"PATRONI_CONFIGURATION={scope: var, name: v}", "PATRONI_SCOPE=env"}, "var", "v", "", ""},
		{"the file wins over the variable", file, []string{"PATRONI_CONFIGURATION={scope: var}"}, "fromfile", "a", "", ""},
		{"the environment alone", "", []string{"PATRONI_SCOPE=env", "PATRONI_NAME=e"}, "env", "e", "", ""},
		{"nothing", missing, nil, "", "", "", missing + " doesn't exist, and no PATRONI_* variable is set: the configuration is empty"},
		{
			"an empty file", write("empty.yml", "# nothing\n"), nil, "", "", "",
			filepath.Join(dir, "empty.yml") + ": the configuration is empty",
		},
		{"a device", "/dev/null", nil, "", "", "", "read configuration /dev/null: neither a file nor a directory"},
	} {
		got, err := Load(c.path, c.environ)
		if c.err != "" {
			if err == nil || err.Error() != c.err {
				t.Errorf("%s: %v, want %s", c.what, err, c.err)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", c.what, err)
			continue
		}
		if got.Scope != c.scope || string(got.Name) != c.name || string(got.Tags.Raw) != c.tags {
			t.Errorf("%s: %s/%s %s, want %s/%s %s", c.what, got.Scope, got.Name, got.Tags.Raw, c.scope, c.name, c.tags)
		}
	}
	// Every file of a directory that can't be read is named, not only the first.
	_, err := Load(filepath.Join(dir, "bad"), nil)
	if err == nil || strings.Count(err.Error(), "\n") != 1 || !strings.Contains(err.Error(), "1.yml:2:1: not readable as YAML") ||
		!strings.Contains(err.Error(), "2.yml:1:1: the document is a list") {
		t.Errorf("a directory with two bad files: %v", err)
	}
}

func TestBytesThatAreNotTextAreLocated(t *testing.T) {
	_, err := Parse("f.yml", []byte("scope: a\nname: \"b\xff\"\n"))
	if err == nil || !strings.HasPrefix(err.Error(), "f.yml:2:1: not readable as YAML: invalid leading UTF-8") {
		t.Fatalf("got %v", err)
	}
}

func TestAliasBombsAreRefused(t *testing.T) {
	text := "a0: &a0 [x,x,x,x,x,x,x,x,x,x]\n"
	for n := 1; n < 9; n++ {
		text += fmt.Sprintf("a%d: &a%d [%s]\n", n, n, strings.TrimSuffix(strings.Repeat(fmt.Sprintf("*a%d,", n-1), 10), ","))
	}
	_, err := Parse("bomb.yml", []byte(text))
	if err == nil {
		t.Fatal("a billion values were accepted")
	}
}

func TestAliasesAndMergeKeysWork(t *testing.T) {
	c, err := Parse("f.yml", []byte("x: &base {clonefrom: true, zone: a}\ntags:\n  <<: *base\n  zone: b\nscope: &s pg\nname: *s\n"))
	if err != nil {
		t.Fatal(err)
	}
	if string(c.Tags.Raw) != `{"clonefrom":true,"zone":"b"}` || c.Name != "pg" {
		t.Fatalf("tags %s, name %s", c.Tags.Raw, c.Name)
	}
}

func TestTheLineOfAMistakeIsFoundInALongFile(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds under the race detector")
	}
	var b strings.Builder
	for n := range 400 {
		fmt.Fprintf(&b, "key%d: {a: 1,\n  b: [x,\n  y]}\nquoted%d: \"one\n  two\"\n", n, n)
	}
	before := strings.Count(b.String(), "\n")
	b.WriteString("scope: pgsql\n   name: pg01\n")
	for n := range 400 {
		fmt.Fprintf(&b, "more%d: x\n", n)
	}
	began := time.Now()
	_, err := Parse("f.yml", []byte(b.String()))
	want := fmt.Sprintf("f.yml:%d:8: ", before+2)
	if err == nil || !strings.HasPrefix(err.Error(), want) {
		t.Fatalf("got %v, want %s...", err, want)
	}
	if took := time.Since(began); took > 10*time.Second {
		t.Fatalf("it took %v", took)
	}
}

// Patroni's own sample has a relative directory.
func TestRelativeDirectoriesAreTakenFromWhereTheAgentIsStarted(t *testing.T) {
	t.Chdir(t.TempDir())
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	text := "scope: batman\nname: postgresql0\npostgresql:\n  data_dir: data/postgresql0\n  pgpass: /tmp/pgpass0\n"
	if err := os.WriteFile("postgres0.yml", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := Load("postgres0.yml", nil)
	if err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(here, "data/postgresql0")
	if c.Postgres.DataDir != data || c.Regent.RunDir != data+".regent" || c.Postgres.PgPass != "/tmp/pgpass0" {
		t.Errorf("data_dir %s, run_dir %s, pgpass %s", c.Postgres.DataDir, c.Regent.RunDir, c.Postgres.PgPass)
	}
	if found := Problems(Validate(c,
		Support{})).Error(); !strings.Contains(found, "postgres0.yml:4:13: postgresql.data_dir data/postgresql0 is a relative path") {
		t.Errorf("nobody is told: %s", found)
	}
}

// Patroni accepts such a file. The address must not be replaced by that of listen, which may be 0.0.0.0.
func TestAnAddressWithoutAPortHasTheListenersPort(t *testing.T) {
	c, err := Parse("patroni.yml", []byte(`restapi: {listen: "0.0.0.0:8008", connect_address: 10.0.0.1}
postgresql: {listen: "0.0.0.0:5433", connect_address: "[fd00::1]"}
`))
	if err != nil {
		t.Fatal(err)
	}
	if rest, pg := c.REST.URL(), c.Postgres.ConnectAddress.String(); rest != "http://10.0.0.1:8008/patroni" || pg != "[fd00::1]:5433" {
		t.Errorf("published are %s and %s", rest, pg)
	}
}

// Invalid values are refused, and values that Patroni accepts are not.
func TestMeaninglessValuesAreRefused(t *testing.T) {
	for _, bad := range []string{
		`{"ttl":"abc"}`, `{"ttl":0}`, `{"ttl":-1}`, `{"ttl":30000}`, `{"ttl":"2h"}`, `{"ttl":true}`, `{"ttl":[30]}`, `{"loop_wait":"0"}`,
		`{"retry_timeout":1e9}`, `{"pause":"perhaps"}`, `{"maximum_lag_on_failover":"much"}`, `{"synchronous_mode":"sometimes"}`,
		`{"x\nFATAL: forged":1}`, `{"postgresql":{"parameters":{"work_mem\r":"4MB"}}}`, `{"postgresql":{"use_slots":"x"}}`,
		`{"ttl":0.0001}`, `{"loop_wait":0.0001}`, `{"maximum_lag_on_failover":-1}`,
		`{"primary_start_timeout":-5}`, `{"member_slots_ttl":-1}`,
		`{"regent":{"stop_wait":-1}}`,
	} {
		err := Meaningless(json.RawMessage(`{"ttl":30}`), json.RawMessage(bad))
		if err == nil || strings.Contains(err.Error(), "forged\n") {
			t.Errorf("%s: %v", bad, err)
		}
		if err := Meaningless(json.RawMessage(bad), json.RawMessage(bad[:len(bad)-1]+`,"synchronous_mode_strict":true}`)); err != nil {
			t.Errorf("%s was there before, and holds another change up: %v", bad, err)
		}
	}
	for _, good := range []string{
		`{"ttl":"30"}`, `{"ttl":30.5}`, `{"ttl":1}`, `{"ttl":"45s"}`, `{"ttl":null}`,
		`{"ttl":3600}`, `{"pause":"on"}`, `{"unknown":{"a":[1]}}`,
		`{"synchronous_node_count":0}`, `{"postgresql":{"parameters":{"max_connections":"100"},"pg_hba":["local all all trust"]}}`,
		`{"synchronous_mode":"quorum"}`, `{"standby_cluster":{"host":"a"}}`, `{"master_start_timeout":"300"}`,
	} {
		if err := Meaningless(json.RawMessage(`{"ttl":30}`), json.RawMessage(good)); err != nil {
			t.Errorf("%s: %v", good, err)
		}
	}
}

// An existing invalid value must not block a change such as turning maintenance mode on.
func TestWhatWasWrongBeforeHoldsNoChangeUp(t *testing.T) {
	const before = `{"failsafe_mode":true,"ttl":4,"tll":3}`
	if found := Introduced([]byte(before), []byte(`{"failsafe_mode":true,"ttl":4,"tll":3,"pause":true}`)); len(found) > 0 {
		t.Errorf("a pause is held up: %v", found)
	}
	if found := Introduced(nil, []byte(before)); Errors(found) == nil || len(found) != 2 {
		t.Errorf("found are %v", found)
	}
}

// One line that PostgreSQL can't parse keeps every member's server from starting. A change that adds it is refused. If
// it gets there by other means, it is left out.
func TestNamesThatAreNoParametersAreRefusedWhereTheyAreWritten(t *testing.T) {
	for name, why := range map[string]string{
		"work mem": "is not a valid parameter name", "": "has no name", " ": "not a valid", "a\nport": "not a valid", "a.b.c": "not a valid",
		"1st": "not a valid", "a-b.c": "not a valid", "include": "custom_conf", "INCLUDE_DIR": "custom_conf", "work_mem=": "not a valid",
	} {
		parameters, err := json.Marshal(map[string]any{
			"postgresql": map[string]any{"parameters": map[string]string{name: "8MB", "jit": "off"}},
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := Errors(Introduced([]byte("{}"), parameters)); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%q is written: %v", name, err)
		}
		if err := Errors(Introduced(parameters, parameters)); err != nil {
			t.Errorf("%q was there, and another change is refused: %v", name, err)
		}
		d, problems := ParseDynamic(parameters)
		if worst, any := Worst(problems); worst != Warning || !any {
			t.Errorf("%q comes from elsewhere: %v", name, problems)
		}
		s, _ := Effective(&Config{root: yamltree.NewMap(yamltree.Pos{})}, d, 0)
		if _, there := s.Postgres.Parameters[name]; there || s.Postgres.Parameters["jit"] != "off" {
			t.Errorf("with %q the parameters are %v", name, s.Postgres.Parameters)
		}
	}
	for _, name := range []string{"work_mem", "pg_stat_statements.max", "Jit", "auto_explain.log_min_duration", "größe.x"} {
		if bad := pgconf.BadParameter(name, "a\nb 'c' \\"); bad != "" {
			t.Errorf("%q %s", name, bad)
		}
	}
}
