package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// These list the settings that Patroni's validator also checks, by release.
const (
	patroniTypes = `postgresql.use_pg_rewind postgresql.pg_ctl_timeout postgresql.pg_hba postgresql.pg_ident postgresql.parameters
		bootstrap.initdb bootstrap.dcs.ttl bootstrap.dcs.loop_wait bootstrap.dcs.retry_timeout bootstrap.dcs.maximum_lag_on_failover
		watchdog.mode watchdog.device tags.nofailover tags.clonefrom tags.noloadbalance tags.nosync`
	patroniAddresses = `restapi.connect_address postgresql.connect_address postgresql.proxy_address`
	patroniHost      = `restapi.listen postgresql.listen raft.bind_addr postgresql.bin_dir postgresql.bin_name.postgres`
)

// LikePatroni joins the findings of Validate and CheckHost, with severities for a script that was written for `patroni
// --validate-config`. A finding is an Error only if Patroni refuses it too, or if no agent could start with the file.
// The rest is at most a Warning, because a later step of the script may install the certificates or set the data
// directory's owner.
func LikePatroni(c *Config, file, host []Problem) []Problem {
	among := func(p Problem, paths string) bool { return slices.Contains(strings.Fields(paths), p.Path) }
	all := slices.Concat(file, host)
	for i, p := range all {
		ofHost := i >= len(file)
		switch {
		case p.Severity == Notice:
		case ofHost && (among(p, patroniHost) || p.Path == "postgresql.data_dir" && !mayBeData(c.Postgres.DataDir)):
			all[i].Severity = Error
		case ofHost:
			all[i].Severity = Warning
		case among(p, patroniAddresses) || p.kind == wrongKind && among(p, patroniTypes):
			all[i].Severity = Error
		}
	}
	return all
}

// mayBeData reports whether the directory is missing, empty, or a data directory.
func mayBeData(dir string) bool {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	_, err = os.Stat(filepath.Join(dir, "PG_VERSION"))
	return len(entries) == 0 || err == nil
}
