package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pgregent/regent/dcs/embedded"
	"github.com/pgregent/regent/internal/base/logging"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
)

// RunWitness runs a voter of the embedded store until SIGTERM or SIGINT. SIGHUP reloads its secret, certificates and site.
func RunWitness(ctx context.Context, path, version string) error {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer signal.Stop(signals)
	oneProcessor()
	return runWitness(ctx, path, version, os.Environ(), os.Geteuid(), signals)
}

// runWitness runs the voter until a signal ends it. It writes only to its raft directory.
func runWitness(ctx context.Context, path, version string, environ []string, uid int, signals <-chan os.Signal) error {
	c, err := loadWitness(path, environ)
	if err != nil {
		return err
	}
	if uid == 0 {
		return errors.New("the witness must not run as root, because it listens on the network and needs no privileges: run it as a " +
			"user of its own that may write raft.data_dir, for example: su postgres -c 'regent witness " + path + "'")
	}
	logs := logging.Open(os.Stderr, c.Log)
	c.Teach(logs.Secrets())
	defer logs.Close()
	store, err := openRaft(ctx, c, logs.Logger)
	if err != nil {
		return err
	}
	logs.Info("witness started", "node", string(c.Name), "cluster", c.Scope, "version", version)
	serveWitness(ctx, store, c, path, environ, logs, signals)
	return store.Close()
}

// serveWitness waits for a signal to end, and reloads at each SIGHUP.
func serveWitness(
	ctx context.Context, store *embedded.Store, c *config.Config, path string, environ []string, log *logging.Log, signals <-chan os.Signal,
) {
	started := time.After(startupDuration)
	for {
		select {
		case <-ctx.Done():
			return
		case <-started:
			debug.FreeOSMemory()
			continue
		case sig := <-signals:
			if sig != syscall.SIGHUP {
				log.Info("the witness ends", "signal", sig.String())
				return
			}
		}
		next, err := loadWitness(path, environ)
		if err == nil && !(stores.SameRaft(c.Raft, next.Raft) && c.Name == next.Name && c.Scope == next.Scope && c.Namespace == next.Namespace) {
			err = errors.New("more than the secret, the certificates or the site changed, which takes a restart of the witness")
		}
		if err == nil {
			err = stores.Reload(store, next)
		}
		if err != nil {
			log.Error("the configuration can't be reloaded; the current one stays", "err", err)
			continue
		}
		log.Reload(next.Log)
		log.Info("the configuration was reloaded")
		if slices.Contains(waitingSettings(c, next), "site") { // a witness has refused the others, or doesn't read them
			log.Warn("changed settings wait for a restart of the witness", "settings", "site")
		}
	}
}

// loadWitness reads the witness's configuration, which needs no settings for PostgreSQL.
func loadWitness(path string, environ []string) (*config.Config, error) {
	c, err := config.Load(path, environ)
	if err != nil {
		return nil, err
	}
	problems := slices.DeleteFunc(config.Validate(c, stores.Support()), func(p config.Problem) bool {
		section, _, _ := strings.Cut(p.Path, ".")
		return !slices.Contains([]string{"scope", "namespace", "name", "raft", "log"}, section) && !strings.HasPrefix(p.Path, "regent.raft")
	})
	if err := config.Errors(problems); err != nil {
		return nil, err
	}
	switch {
	case c.Store != "raft":
		return nil, fmt.Errorf("%s has no section `raft:`: a witness votes in the embedded store only", path)
	case c.Raft.DataDir == "":
		return nil, fmt.Errorf("%s: raft.data_dir is not defined: name a directory for the witness's votes, which survives a restart", path)
	case c.Raft.SelfAddr.String() == "":
		return nil, fmt.Errorf("%s: raft.self_addr is not defined: a witness votes, so the others must reach it", path)
	}
	return c, nil
}
