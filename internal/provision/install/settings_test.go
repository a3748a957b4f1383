package install

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// joining returns the run of a member with data, and with some lines of cluster.yml.
func joining(t *testing.T, facts plan.Facts, settings string) *join {
	t.Helper()
	b, err := readBundle("../testdata/a7e6c35/pg1.tar")
	if err = errors.Join(err, plan.Decode([]byte(settings), &b.Cluster.Settings)); err != nil {
		t.Fatal(err)
	}
	return &join{Bundle: b, facts: facts, before: &joined{Facts: facts}}
}

// expectRefusal takes an empty cause for no refusal.
func expectRefusal(t *testing.T, what string, err error, cause string) {
	t.Helper()
	if (err == nil) != (cause == "") || err != nil && !strings.Contains(err.Error(), cause) {
		t.Errorf("%s: want %q, got %v", what, cause, err)
	}
}

func TestAnOptionOfPgBackRestMustHaveAnEffect(t *testing.T) {
	if _, err := exec.LookPath("pgbackrest"); err != nil {
		t.Skip("needs pgBackRest")
	}
	for options, cause := range map[string]string{ // the first one is checked
		"repo1-retention-full: 30":                 "",
		"start-fast: n":                            "",
		"io-timeout: 30":                           "",
		"compress: n":                              "",
		"exclude: [a, b]":                          "",
		"link-all: y":                              "",
		"archive-async: y":                         "",
		"compress-level: 3, compress-type: zip":    "", // the other one is refused
		"repo1-bundle-size: 10MB, repo1-bundle: y": "",
		"repo2-retention-full: 3, repo2-path: /x":  "",
		"repo2-cipher-pass: x, repo2-path: /x, repo2-cipher-type: aes-256-cbc": "",

		"repo1-retension-full: 30":             "did you mean `repo1-retention-full`",
		"type: diff":                           "command-line only",
		"no-start-fast: y":                     "negate",
		"retention-full: 30":                   "duplicate",
		"compress-type: zip":                   "not allowed",
		"io-timeout: long":                     "not valid",
		"process-max: [1, 2]":                  "multiple times",
		"tls-server-port: 8432":                "no effect",
		"repo1-s3-role: x":                     "no effect",
		"repo1-bundle-size: 10MB":              "no effect",
		"repo1-cipher-pass: x":                 "no effect",
		"repo2-cipher-pass: x, repo2-path: /x": "no effect",
		"repo2-retention-full: 3":              "no such repository",
	} {
		j, dir := joining(t, plan.Facts{DataDir: "/data", SocketDir: "/tmp"}, "pgbackrest: {"+options+"}"), t.TempDir()
		file := string(rendered(j.Bundle, j.facts, plan.PgBackRestFile("shop")))
		expectRefusal(t, options, checkOption(j.Cluster.PgBackRest[0].Name, file, func(text string, words ...string) (string, error) {
			if err := os.WriteFile(filepath.Join(dir, "shop.conf"), []byte(text), 0o600); err != nil {
				return "", err
			}
			return j.askHelp(t.Context(), dir, words...)
		}), cause)
	}
}

func TestTheFilesThatASettingNeedsMustBeUsable(t *testing.T) {
	h := newHost(t)
	h.expect(os.Chmod(filepath.Dir(h.root), 0o755))
	for path, text := range map[string]string{
		"data/root.crl": "-----BEGIN X509 CRL-----\n", "data/names": "a", "empty": "", "private": "x",
		"pg/lib/plpgsql.so": "", "pg/lib/auto_explain.so": "", "more/own.so": "",
	} {
		h.put(path, text)
	}
	h.expect(exec.Command("chmod", "-R", "a+rwX", h.root).Run())
	h.expect(errors.Join(os.Chmod(h.path("private"), 0), os.Mkdir(h.path("closed"), 0o555)))
	check := func(dataDir, setting, cause string) {
		t.Helper()
		if !strings.Contains(setting, "{") && !strings.Contains(setting, "[") {
			setting = "postgresql.parameters: {" + setting + "}"
		}
		j := joining(t, plan.Facts{DataDir: h.path(dataDir), BinDir: h.path("pg/bin")}, strings.ReplaceAll(setting, "ROOT", h.root))
		if os.Geteuid() == 0 { // root can read everything
			j.host.postgres = &account{Uid: 12345, Gid: 12345}
		}
		expectRefusal(t, setting, j.checkPaths(t.Context(), j.Settings().All()[0]), cause)
	}
	for setting, cause := range map[string]string{
		"ssl_crl_file: root.crl":                             "",
		"ssl_crl_file: ROOT/data/root.crl":                   "",
		"ssl_crl_file: ''":                                   "",
		"SSL_CRL_FILE: gone.crl":                             "data/gone.crl does not exist",
		"ssl_crl_file: ../private":                           "owner and mode",
		"ssl_crl_file: ROOT/more":                            "cannot read the file",
		"ssl_crl_file: ROOT/empty":                           "PEM",
		"ssl_crl_dir: ROOT/gone":                             "does not exist",
		"ssl_dh_params_file: root.crl":                       "DH PARAMETERS",
		"krb_server_keyfile: 'FILE:ROOT/empty'":              "",
		"krb_server_keyfile: 'FILE:ROOT/private'":            "cannot read",
		"log_directory: log":                                 "",
		"log_directory: a/b":                                 "data/a does not exist",
		"log_directory: ROOT/closed":                         "cannot write",
		"log_directory: ROOT/closed/log":                     "cannot write",
		"log_directory: ROOT/closed, logging_collector: off": "",
		"log_filename: sub/x.log":                            "log/sub does not exist",
		"external_pid_file: ROOT/gone/pid":                   "does not exist",
		"ssl_passphrase_command: ROOT/empty --now":           "cannot run",
		"archive_command: test ! -f /gone/%f":                "",
		"dynamic_library_path: '$libdir:ROOT/gone'":          "does not exist",

		"shared_preload_libraries: 'auto_explain, $libdir/plpgsql.so, ROOT/more/own'": "",
		"shared_preload_libraries: own, dynamic_library_path: '$libdir:ROOT/more'":    "",
		"shared_preload_libraries: gone, dynamic_library_path: '$libdir:ROOT/more'":   "install gone",
		"session_preload_libraries: $libdir/gone":                                     "install $libdir/gone",
		"local_preload_libraries: auto_explain":                                       "install auto_explain",
		"archive_library: gone":                                                       "install gone",

		`postgresql.pg_hba: ['host @names "@a" all ldap ldapsuffix=a,@b # @c']`: "",
		"postgresql.pg_hba: ['host all a,@gone all md5']":                       "data/gone does not exist",
		"pgbackrest: {repo1-storage-ca-file: ROOT/gone}":                        "does not exist",
		"pgbackrest: {lock-path: ROOT/a/b/c}":                                   "",
		"pgbackrest: {lock-path: ROOT/closed/a/b}":                              "cannot write",
	} {
		check("data", setting, cause)
	}
	check("new", "log_directory: log", "")
	check("new", "external_pid_file: pid", "")
	check("new", "ssl_crl_file: ../data/root.crl", "")
	check("new", "ssl_crl_file: root.crl", "absolute path")
}

func TestAWatchdogOrScheduleWithoutEffectIsRefused(t *testing.T) {
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("needs systemd")
	}
	for settings, cause := range map[string]string{
		"watchdog: {device: /dev/gone}":                 "would have no watchdog",
		"watchdog: {device: /dev/gone, mode: required}": "could not lead",
		"watchdog: {device: /dev/gone, mode: off}":      "",
		"watchdog: {device: /dev/watchdog}":             "",
		"backup_timer: {OnCalendar: '*-*-* 04:00:00'}":  "",
		"backup_timer: {OnCalendar: 2020-01-01 04:00}":  "never comes",
		"tags: {noFailover: true}":                      "did you mean `nofailover`",
	} {
		expectRefusal(t, settings, joining(t, plan.Facts{}, settings).trySettings(t.Context()), cause)
	}
}

func TestSharedBuffersMustFitIntoTheMemory(t *testing.T) {
	for setting, want := range map[string]bool{
		"shared_buffers: 200GB": true, "Shared_Buffers: 16 GB": true, "shared_buffers: 3000000": true, "shared_buffers: 12GB": false,
		"shared_buffers: 16384": false, "effective_cache_size: 200GB": false,
	} {
		j := joining(t, plan.Facts{MemoryMB: 16000}, "postgresql: {parameters: {"+setting+"}}")
		if j.exceedsMemory(j.Settings().All()[0]) != want {
			t.Errorf("%s: want %v", setting, want)
		}
	}
}

func TestARuleThatPostgreSQLRefusesIsNotInstalled(t *testing.T) {
	j := joining(t, plan.Facts{BinDir: pgtest.BinDir(t), DataDir: t.TempDir()}, `postgresql:
  pg_hba:
    - hostssl a @admins all cert clientcert=verify-full
    - hostssl a b all ldap ldapserver=x ldapbindpasswd=hush
    - hostssl a b all ldap ldapserver=x ldapbasedn=y`)
	dir, err := os.MkdirTemp("", "trial") // open to the user postgres
	expectRefusal(t, "the directory", err, "")
	defer os.RemoveAll(dir)
	j.host.postgres = &account{Uid: uint32(os.Getuid()), Gid: uint32(os.Getgid()), NoSetGroups: true}
	if os.Geteuid() == 0 {
		j.host.postgres, err = lookUpPostgres()
		expectRefusal(t, "the user", err, "")
	}
	const want = "cluster.yml, line 4: postgresql.pg_hba has a rule whose method or options PostgreSQL refuses"
	if err := j.tryRules(t.Context(), dir); err == nil || err.Error() != want {
		t.Error(err)
	}
}
