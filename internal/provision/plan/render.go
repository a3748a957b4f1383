package plan

import (
	"bytes"
	"embed"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"text/template"

	"github.com/pgregent/regent/pgmgr/pgconf"
)

// A host's files are rendered from its bundle: patroni.yml, the configuration of pgBackRest and Prometheus, and the
// certificates. Every value is quoted for the file that it goes into.

//go:embed templates
var templates embed.FS

// The places on a host.
const (
	ConfigDir   = "/etc/regent"
	MemberFile  = ConfigDir + "/patroni.yml"
	WitnessFile = ConfigDir + "/witness.yml"
	TLSDir      = ConfigDir + "/tls"
	RaftDir     = "/var/lib/regent/raft"
	// PgBackRestDir is read by pgBackRest without any option, so its commands work as its manual shows them.
	PgBackRestDir = "/etc/pgbackrest/conf.d"

	// OriginalFile has the repository that a clone is restored from. It is outside PgBackRestDir, so no other command reads it.
	OriginalFile = ConfigDir + "/original.conf"
	// DetachFile cuts a clone's ties to other servers.
	DetachFile = ConfigDir + "/detach-clone.sh"

	createDatabase = ConfigDir + "/create-database.sql"
)

// PgBackRestFile has a cluster's stanza.
func PgBackRestFile(cluster string) string { return PgBackRestDir + "/" + cluster + ".conf" }

// ClientDir has what clients and Prometheus need. Unlike ConfigDir, every user can read it.
func ClientDir(cluster string) string { return "/etc/regent-clients/" + cluster }

// ClientFile is the path of a file in ClientDir.
func ClientFile(cluster, name string) string { return ClientDir(cluster) + "/" + name }

// Facts are what only the host knows.
type Facts struct {
	BinDir    string `yaml:"bin_dir"`
	DataDir   string `yaml:"data_dir"`
	SocketDir string `yaml:"socket_dir"`
	MemoryMB  int    `yaml:"memory_mb"`
	CPUs      int    `yaml:"cpus"`
	// Restore is set if the cluster comes from a backup. Such a member never creates an empty one.
	Restore bool `yaml:"restore,omitempty"`
	// Restoring is set on the one member that restores it, until `regent join` has seen the result.
	Restoring `yaml:",inline"`
	// Shares is set once the dynamic configuration has the settings of all members, so that the member's file lacks them.
	Shares bool `yaml:"shares,omitempty"`
	// First is bootstrap.dcs of such a member, as JSON. It stays when the plan changes, and so does the file.
	First string `yaml:"first,omitempty"`
	// KeepsRules is set if somebody has edited pg_hba in its file.
	KeepsRules bool `yaml:"keeps_rules,omitempty"`
	// LogsWaits and Statements give a cluster that this host creates a log of slow statements and locks, and pg_stat_statements.
	LogsWaits  bool `yaml:"logs_waits,omitempty"`
	Statements bool `yaml:"statements,omitempty"`
	// Bundles and Blocks are what its pgBackRest can do. They are set only if the plan has differential backups.
	Bundles bool `yaml:"bundles,omitempty"`
	Blocks  bool `yaml:"blocks,omitempty"`
	// Members are the addresses of the members' REST APIs, for the annotation of the backups.
	Members string `yaml:"members,omitempty"`
	// Zstd is set if it was built with that library, and the plan asks for fast compression.
	Zstd bool `yaml:"zstd,omitempty"`
	// Router, Prepares and Direct are the only facts of an application's host.
	Router RouterPort `yaml:"router,omitempty"`
	// Prepares is set if its PgBouncer keeps prepared statements.
	Prepares bool `yaml:"prepares,omitempty"`
	// Direct is set once it has had a pool. The connection strings that bypass that may be in use from then on.
	Direct bool `yaml:"direct,omitempty"`
	// FormerDefaults is set if the host's first join was by a release before 0.6.0. It is not stored, so that the record
	// stays readable after a downgrade.
	FormerDefaults bool `yaml:"-"`
}

// Restoring says how a member creates the cluster from a backup.
type Restoring struct {
	// Creates also keeps applications out. So no cluster is in use while a file accepts a loss, or has another cluster's keys.
	Creates bool `yaml:"creates,omitempty"`
	// Dynamic is the dynamic configuration of the backup, as JSON that is valid YAML too. It may be empty.
	Dynamic       string `yaml:"dynamic,omitempty"`
	DiscardWrites bool   `yaml:"discard_writes,omitempty"`
	Timeline      int    `yaml:"timeline,omitempty"`
	// Clones is set if the backup is another cluster's. Of its dynamic configuration, the clone gets only these parameters.
	Clones bool              `yaml:"clones,omitempty"`
	Limits map[string]string `yaml:"limits,omitempty"`
	// LastWAL is only in the records of releases before 0.8.0.
	LastWAL string `yaml:"last_wal,omitempty"`
}

// Access says who may read a file.
type Access int

// The kinds of access.
const (
	Everybody Access = iota
	RootOnly
	// PostgresGroup is for root's files that the agent reads.
	PostgresGroup
	// PostgresOnly is for private keys, which libpq refuses if a group can read them.
	PostgresOnly
)

// Mode is the permissions of a file with this access.
func (a Access) Mode() fs.FileMode { return []fs.FileMode{0o644, 0o600, 0o640, 0o600}[a] }

// File is a file of a host.
type File struct {
	Path   string
	Text   []byte
	Access Access
}

// Render returns all files of the bundle's host. They refer to each other below root, which is "/" except for a trial.
func Render(b Bundle, facts Facts, root string) ([]File, error) {
	v := newView()
	v.Bundle, v.Facts, v.Host, v.Own, v.root = b, facts, b.Host(), b.Settings(), root
	v.Clones = v.Clones && b.Original != nil
	var err error
	var files []File
	add := func(path, name string, access Access) {
		var text bytes.Buffer
		if failure := parsed().ExecuteTemplate(&text, name+".tmpl", v); failure != nil {
			err = fmt.Errorf("make %s: %w", path, failure)
		}
		files = append(files, File{path, text.Bytes(), access})
	}
	if v.Host.Witness {
		add(WitnessFile, "witness.yml", PostgresGroup)
		return files, err
	}
	files = append(files, File{v.ClientFile(CAFile), b.Files[CAFile], Everybody})
	if !b.IsMember() {
		if !b.OnlyMonitors() {
			files = append(files, v.uris()...)
		}
		if HasPool(b) {
			files = append(files, v.poolSecrets()...)
			add(v.ClientFile("pgbouncer.ini"), "pgbouncer.ini", Everybody)
			add(v.ClientFile("pgbouncer.yml"), "pgbouncer.yml", PostgresGroup)
		}
		if facts.Router > 0 {
			add(RouterFile(b.Cluster.Name), "router.yml", Everybody)
		}
		add(v.ClientFile("targets.yml"), "targets.yml", Everybody)
		add(v.ClientFile("prometheus.yml"), "prometheus.yml", Everybody)
		return files, err
	}
	files = slices.Concat(files, certificates(b), v.logins())
	if b.Cluster.Backups.To != "" {
		add(PgBackRestFile(b.Cluster.Name), "pgbackrest.conf", PostgresGroup)
	}
	if !facts.Restore {
		add(createDatabase, "create-database.sql", PostgresGroup)
	}
	if v.Clones {
		add(OriginalFile, "original.conf", PostgresGroup)
		add(DetachFile, "detach-clone.sh", PostgresGroup)
	}
	files = append(files, mounts("regent.service", facts.DataDir))
	if share := b.Cluster.Backups.Path(); share != "" {
		files = append(files, mounts("regent-backup.service", share), mounts("regent-backup-.service", share))
	}
	if len(v.Own.Timer) > 0 {
		files = append(files, TimerUnit(v.Own.Timer))
	}
	add(MemberFile, "patroni.yml", PostgresGroup) // last, so that all that it names exists when it does
	return files, err
}

var parsed = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{
		"setting": setting, "quote": strconv.Quote, "join": strings.Join, "literal": pgconf.QuoteLiteral, // Go's escapes are YAML's too
	}).ParseFS(templates, "templates/*.tmpl"))
})

func certificates(b Bundle) (files []File) {
	for _, name := range slices.Sorted(maps.Keys(b.Files)) {
		access := PostgresGroup
		if strings.HasSuffix(name, ".key") {
			access = PostgresOnly
		}
		files = append(files, File{filepath.Join(TLSDir, name), b.Files[name], access})
	}
	return files
}

// mounts makes a unit wait for the volume of a directory. A name that ends in a dash stands for all that begin with it.
func mounts(unit, dir string) File {
	quoted := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%").Replace(dir)
	text := "# Written by `regent join`.\n[Unit]\nRequiresMountsFor=\"" + quoted + "\"\n"
	return File{"/etc/systemd/system/" + unit + ".d/join.conf", []byte(text), Everybody}
}
