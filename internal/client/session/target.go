package session

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
)

// Target is what the options say about where the cluster is.
type Target struct {
	File     string
	DCS      string
	Insecure bool
	Group    CitusGroup
	// OwnGroup makes the file's Citus group the default for --group.
	OwnGroup bool
	// MustExist makes it an error if the store has no key of the cluster.
	MustExist bool
}

// The environment's variables for the options.
const (
	FileVariable = "PATRONICTL_CONFIG_FILE"
	DCSVariable  = "DCS_URL"
)

// ConfigFile is the file that was named, else the default one if it is there.
func (a *App) ConfigFile() (string, error) {
	file := cmp.Or(a.Target.File, a.Variable(FileVariable))
	if file != "" {
		if f, err := os.Open(file); err != nil {
			return "", Fail("Provided config file %s not existing or no read rights. Check the -c/--config-file parameter", file)
		} else if err := f.Close(); err != nil {
			return "", fmt.Errorf("read configuration: %w", err)
		}
		return file, nil
	}
	for _, def := range a.defaultFiles() {
		if _, err := os.Stat(def); err == nil {
			return def, nil
		}
	}
	return "", nil
}

// Load reads the configuration: the file, and the environment's PATRONI_* variables in any case.
func (a *App) Load() (*config.Config, error) {
	file, err := a.ConfigFile()
	if err != nil {
		return nil, err
	}
	c, err := config.Load(file, a.Env.Environ)
	switch {
	case errors.Is(err, config.ErrEmpty):
		return &config.Config{Namespace: "/service"}, nil
	case err != nil:
		return nil, err
	}
	if a.Target.Insecure {
		c.Ctl.Insecure = true
	}
	return c, nil
}

// defaultFiles returns the files to try if none is named: patronictl's, then the packages' path for this host's member.
func (a *App) defaultFiles() []string {
	files := []string{a.Env.MemberFile}
	if a.Env.Home != "" {
		files = append([]string{filepath.Join(a.Env.Home, ".config", "patroni", "patronictl.yaml")}, files...)
	}
	return slices.DeleteFunc(files, func(f string) bool { return f == "" })
}

// TargetIsNamed reports whether an option or a variable names a file or a store.
func (a *App) TargetIsNamed() bool {
	return a.Target.File+a.Variable(FileVariable)+a.Target.DCS+a.Variable(DCSVariable) != ""
}

// TargetOptions returns the options with which another command reaches the same store.
func (a *App) TargetOptions() (words []string) {
	if a.Target.File != "" {
		words = append(words, "-c", a.Target.File)
	}
	if a.Target.DCS != "" {
		words = append(words, "-d", a.Target.DCS)
	}
	return words
}

// NamesOwnStore reports whether the command is for the store and the cluster of the configuration file.
func (a *App) NamesOwnStore(c *config.Config, cluster string) bool {
	return a.Target.DCS == "" && a.Variable(DCSVariable) == "" && a.Target.Group == "" && (cluster == "" || cluster == c.Scope)
}

// StoreAddress finds the store: -d, else the file's section.
func (a *App) StoreAddress(c *config.Config, scope string) (stores.Address, error) {
	raw := cmp.Or(a.Target.DCS, a.Variable(DCSVariable))
	if raw != "" {
		return stores.ParseAddress(raw, c, scope)
	}
	if moved, err := stores.ReadMoved(c.Regent.RunDir); err == nil {
		// On a member's host: its file may name a store that the cluster has left.
		if c, err = moved.InForce(c); err != nil {
			return stores.Address{}, err
		}
	}
	return a.AddressIn(c, scope)
}

// AddressIn is the address of the store that a configuration names.
func (a *App) AddressIn(c *config.Config, scope string) (stores.Address, error) {
	if c.Store == "" {
		return stores.Address{}, Fail("Can not find suitable configuration of distributed configuration store\n"+
			"Available implementations: %s\n"+
			"Give a file with such a section, for example `raft:`, by -c FILE, by the variable %s or as %s; or give the store itself "+
			"by -d raft://HOST:PORT, etcd3://HOST:PORT or consul://HOST:PORT", strings.Join(stores.Names(), ", "), FileVariable, a.defaultFile())
	}
	return stores.AddressOf(c, scope)
}

func (a *App) defaultFile() string {
	if a.Env.Home == "" {
		return "~/.config/patroni/patronictl.yaml"
	}
	return a.defaultFiles()[0]
}
