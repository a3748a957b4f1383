package plan

import (
	"cmp"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"strconv"

	"github.com/kballard/go-shellquote"
)

// view is what the templates see.
type view struct {
	Bundle
	Facts
	Host    Host
	Own     Settings
	RaftDir string
	root    string
	// s3CA is the name of the file with the authority of the object store.
	s3CA string
}

func newView() view { return view{RaftDir: RaftDir, s3CA: S3CAFile} }

func (v view) tlsFile(name string) string { return filepath.Join(v.root, TLSDir, name) }

func (v view) TLS(name string) string { return strconv.Quote(v.tlsFile(name)) }

func (v view) ClientFile(name string) string { return ClientFile(v.Cluster.Name, name) }

// Listen includes IPv6 only if it may be needed, because PostgreSQL warns at each start on a host without it.
func (v view) Listen() string {
	if ip, err := netip.ParseAddr(v.Host.Address); err != nil || !ip.Is4() {
		return "*"
	}
	for _, network := range v.Networks() {
		if !network.Addr().Is4() {
			return "*"
		}
	}
	return "0.0.0.0"
}

func (v view) Networks() (all []netip.Prefix) {
	for _, text := range v.Cluster.Clients {
		network, _ := Network(text) // the description has been checked
		all = append(all, network)
	}
	return all
}

// LaterDefault is the value of a setting that 0.6.0 has turned on for new hosts. It is empty if the file lacks the setting.
// A template must guard every new default in some such way, because a join must not change a host that is in use.
func (v view) LaterDefault(planned *bool) string {
	if planned == nil && v.FormerDefaults {
		return ""
	}
	return strconv.FormatBool(planned == nil || *planned)
}

// The shares of the host's memory, in MB. The first is the starting value that PostgreSQL's manual recommends.
func (v view) SharedBuffers() int     { return max(v.MemoryMB/4, 32) }
func (v view) EffectiveCache() int    { return max(v.MemoryMB*3/4, 64) }
func (v view) MaintenanceMemory() int { return min(max(v.MemoryMB/16, 16), 1024) }

// BackupProcesses leaves most processors to PostgreSQL.
func (v view) BackupProcesses() int { return min(max(v.CPUs/4, 1), 16) }

func (v view) CreateDatabase() string {
	return shellquote.Join(filepath.Join(v.BinDir, "psql"), "--no-psqlrc", "--file", filepath.Join(v.root, createDatabase))
}

func (v view) PgBackRest() string { return "pgbackrest --stanza=" + v.Cluster.Stanza() }

// AsOriginal is the view with the repository of a clone's original.
func (v view) AsOriginal() view {
	v.Bundle, v.s3CA = v.OfOriginal(), OriginalCAFile
	v.Own = v.Settings()
	return v
}

// RestoreOriginal and Detach are the commands that create a clone.
func (v view) RestoreOriginal() string {
	return shellquote.Join("pgbackrest", "--config="+filepath.Join(v.root, OriginalFile), "--stanza="+v.Original.Backups.Stanza, "restore")
}

func (v view) Detach() string {
	return shellquote.Join("sh", filepath.Join(v.root, DetachFile), filepath.Join(v.BinDir, "psql"))
}

// BackupCommand creates the stanza only once. Later it would start a second repository on a host that lacks the share.
func (v view) BackupCommand() string {
	kind := "full"
	if v.Cluster.Backups.FullOn != "" {
		kind = `"${REGENT_BACKUP_TYPE:-full}"`
	}
	return `if [ "$REGENT_FIRST_BACKUP" ]; then ` + v.PgBackRest() + " stanza-create; fi; " +
		v.annotation() + v.PgBackRest() + " backup --type=" + kind
}

// DynamicAnnotation is the key under which a backup has the dynamic configuration, after gzip and base64. New hosts need it before
// the restore, and pgBackRest can't fetch a single file from a bundle.
const DynamicAnnotation = "dynamic-configuration"

// MembersAnnotation is the key under which a backup has Facts.Members, escaped as in a URL's query. A restore asks those addresses.
const MembersAnnotation = "members"

// annotation uses the environment, which other users can't read. A variable of 128 kB would keep pgBackRest from starting, so the
// text is cut before that. The restore then warns.
func (v view) annotation() string {
	if !v.Bundles || v.Cluster.Backups.FullOn == "" || v.Own.PgBackRest.Has("annotation") {
		return ""
	}
	file := shellquote.Join(filepath.Join(v.DataDir, "patroni.dynamic.json"))
	members := ""
	if v.Members != "" {
		members = MembersAnnotation + "=" + url.QueryEscape(v.Members) + ":"
	}
	return `PGBACKREST_ANNOTATION="` + members + DynamicAnnotation + `=$(gzip <` + file + ` | base64 -w0 | head -c 100000)" `
}

// Packing returns the options that make backups smaller, unless the plan has its own. Blocks need bundles, which exclude hard links.
func (v view) Packing() (options []string) {
	own := v.Own.PgBackRest
	if v.Cluster.Backups.FullOn == "" || !v.Bundles || own.Get("repo1-bundle") == "n" || own.Get("repo1-hardlink") == "y" {
		return nil
	}
	if !own.Has("repo1-bundle") {
		options = append(options, "repo1-bundle=y")
	}
	if v.Blocks && !own.Has("repo1-block") {
		options = append(options, "repo1-block=y")
	}
	return options
}

// Compression returns the options that make backups and archiving cheap, unless the plan has its own. A backup without the
// annotation stays with gzip, because a restore must then unpack the dynamic configuration itself.
func (v view) Compression() (options []string) {
	own := v.Own.PgBackRest
	if !v.Cluster.Backups.FastCompression || own.Has("compress-type") || own.Has("compress") {
		return nil
	}
	if v.Zstd && v.annotation() != "" {
		options = append(options, "compress-type=zst")
	}
	if !own.Has("compress-level") {
		options = append(options, "compress-level=1")
	}
	return options
}

// ShareMarker is the file by which hosts recognize the share before it has a backup. It is empty if there is no share.
func ShareMarker(c Cluster) string {
	if c.Backups.Path() == "" {
		return ""
	}
	return filepath.Join(c.Backups.Path(), c.Stanza()+".share")
}

type bucket struct{ Bucket, Dir, Host, Port, CAFile string }

// S3 is nil for a share.
func (v view) S3() *bucket {
	name, dir, ok := v.Cluster.Backups.S3()
	if !ok {
		return nil
	}
	b := &bucket{Bucket: name, Dir: dir, Host: "s3." + v.Cluster.Backups.Region + ".amazonaws.com", Port: "443"}
	if endpoint := v.Cluster.Backups.Endpoint; endpoint != "" {
		u := Server(endpoint, "https")
		b.Host, b.Port = u.Hostname(), cmp.Or(u.Port(), b.Port)
	}
	if v.Files[v.s3CA] != nil {
		b.CAFile = v.tlsFile(v.s3CA)
	}
	return b
}

func (v view) EtcdProtocol() string { return Server(v.Cluster.Etcd[0], "http").Scheme }

func (v view) EtcdHosts() (all []string) {
	for _, server := range v.Cluster.Etcd {
		u := Server(server, "http")
		all = append(all, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "2379")))
	}
	return all
}

func (v view) ConsulURL() string {
	u := Server(v.Cluster.Consul, "http")
	return u.Scheme + "://" + net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "8500"))
}
