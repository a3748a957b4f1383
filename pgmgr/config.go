package pgmgr

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// Config describes this host's PostgreSQL. Its values are final: the caller has merged the file and the dynamic
// configuration.
type Config spec.Config

// These are the error classes.
var (
	ErrRefused     = fail.ErrRefused
	ErrUnavailable = fail.ErrUnavailable
	ErrUnknown     = fail.ErrUnknown
	ErrBroken      = fail.ErrBroken
)

// ClassOf maps an operation's error to the class of its outcome.
func ClassOf(err error) events.Class { return fail.ClassOf(err) }

// Role is what the generated configuration is written for.
type Role = spec.Role

// The roles.
const (
	RolePrimary = spec.RolePrimary
	RoleReplica = spec.RoleReplica
)

// Option is a long option of one of PostgreSQL's tools, without dashes.
type Option = spec.Option

// Credentials of a role, with libpq's options for how it connects.
type Credentials = spec.Credentials

// Method is a custom way to fill the data directory.
type Method = spec.Method

// User is a role that a new cluster begins with.
type User = spec.User

// Own holds the settings that apply to only one role.
type Own = spec.Own

// StandbyCluster holds the settings of a member whose cluster follows a remote primary.
type StandbyCluster = spec.StandbyCluster

// Validate reports every problem of the configuration, joined.
func (c Config) Validate() error { return spec.Config(c).Validate() }

// Stamp returns the generation recorded in the data directory, or "" if there is none.
func (c Config) Stamp() string { return spec.Config(c).Stamp() }

// DiffersByRole reports whether a server that changes its role needs another configuration.
func (c Config) DiffersByRole() bool { return spec.Config(c).DiffersByRole() }

// ReadsArchive reports whether a standby has a restore_command.
func (c Config) ReadsArchive() bool { return spec.Config(c).ReadsArchive() }

// StandbyRestoreCommand returns the restore_command that a standby uses, or "".
func (c Config) StandbyRestoreCommand() string { return spec.Config(c).StandbyRestoreCommand() }

// WrittenForStandbyCluster reports whether the existing configuration files were written for a standby cluster.
func (c Config) WrittenForStandbyCluster() bool { return spec.Config(c).WrittenForStandbyCluster() }

// DataMajor is the major version of the data directory, 0 if it holds none.
func (c Config) DataMajor() int { return spec.Config(c).DataVersion() }
