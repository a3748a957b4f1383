package sandbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Setup holds the choices in which users' configurations differ. Its zero value is the one that is easiest on an agent.
type Setup struct {
	Logins Logins
	Rejoin Rejoin
	// ClientCertificates makes the REST APIs serve HTTPS, require a certificate, and take changes only from the members
	// and this process.
	ClientCertificates bool
	// Watchdog requires a watchdog, and gives each node a stand-in for the device; see Node.Watchdog.
	Watchdog bool
	// Debian keeps PostgreSQL's configuration files outside the data directory, as pg_createcluster does.
	Debian bool
	// NoSlots turns use_slots off.
	NoSlots bool
	// ListenEverywhere makes nodes that have hosts of their own listen on 0.0.0.0.
	ListenEverywhere bool
}

// Rejoin says what may be done to a member whose data has diverged.
type Rejoin string

// The ways to rejoin.
const (
	RewindOrRemove    Rejoin = ""
	RejoinByHand      Rejoin = "off"
	RewindAsSuperuser Rejoin = "superuser"
	RewindAsOwnRole   Rejoin = "role"
	RemoveData        Rejoin = "remove"
)

func (r Rejoin) rewinds() bool { return r != RejoinByHand && r != RemoveData }
func (r Rejoin) removes() bool { return r == RewindOrRemove || r == RemoveData }

// ConfigDir is the directory of postgresql.conf and pg_hba.conf.
func (n *Node) ConfigDir() string {
	if n.c.opt.Debian {
		return filepath.Join(n.dir, "etc")
	}
	return n.dataDir
}

func (n *Node) layoutSetting() string {
	if !n.c.opt.Debian {
		return ""
	}
	return "  config_dir: " + n.ConfigDir() + "\n"
}

// ownInitdb reports whether a script creates the cluster. Debian's removes the configuration files, and without a
// password in patroni.yml the agent's initdb would set none.
func (s Setup) ownInitdb() bool { return s.Debian || s.Logins == PasswordFileLogins }

// bootstrapScripts returns the lines of the bootstrap section that name the scripts of laySetup.
func (n *Node) bootstrapScripts() (lines string) {
	if n.c.opt.ownInitdb() {
		lines += "  method: createcluster\n  createcluster:\n    command: " + n.dir + "/createcluster\n"
	}
	if n.c.opt.Logins != OpenLogins {
		lines += "  post_bootstrap: " + n.dir + "/createroles\n"
	}
	return lines
}

// laySetup creates what the node's configuration refers to, except for the certificates.
func (n *Node) laySetup() (err error) {
	o := n.c.opt
	write := func(name string, mode os.FileMode, text string) {
		file := filepath.Join(n.dir, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), mode))
	}
	if o.ownInitdb() {
		write("password", 0o600, n.c.secret)
		write("createcluster", 0o700, n.createCluster())
	}
	if o.Logins != OpenLogins {
		write("createroles", 0o700, n.createRoles())
	}
	if o.Logins == PasswordFileLogins {
		write("home/.pgpass", 0o600, n.passwordFile())
	}
	if o.Debian {
		write("etc/postgresql.conf", 0o644, fmt.Sprintf(debianConf, n.dataDir, n.ConfigDir(), n.RunDir()))
		write("etc/conf.d/local.conf", 0o644, "log_temp_files = 1GB\n")
		write("etc/pg_hba.conf", 0o640, "local all all peer\n")
		write("etc/pg_ident.conf", 0o640, "")
	}
	if o.Watchdog {
		err = errors.Join(err, n.plugInWatchdog())
	}
	return err
}

const debianConf = `data_directory = '%[1]s'
hba_file = '%[2]s/pg_hba.conf'
ident_file = '%[2]s/pg_ident.conf'
external_pid_file = '%[3]s/main.pid'
unix_socket_directories = '%[3]s'
cluster_name = 'main'
include_dir = 'conf.d'
`

func (n *Node) createCluster() string {
	o := n.c.opt
	script := fmt.Sprintf("#!/bin/sh -e\n'%s/initdb' -D '%s' -U postgres --pwfile '%s/password' -A scram-sha-256 -E UTF8 --locale C -k",
		o.PGBin, n.dataDir, n.dir)
	if n.walDir != "" {
		script += " --waldir '" + n.walDir + "'"
	}
	if n.walDir != "" || o.SmallSegments {
		script += " --wal-segsize 1"
	}
	if o.Debian {
		script += "\ncd '" + n.dataDir + "'\nrm postgresql.conf pg_hba.conf pg_ident.conf"
	}
	return script + "\n"
}
