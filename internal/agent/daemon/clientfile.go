package daemon

import (
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
)

// clientFile is the configuration of a sidecar or router. It needs no settings for PostgreSQL or the store.
type clientFile struct {
	*config.Config
	client   *http.Client
	warnings []string
}

// loadClientFile checks only what such a process reads: its own section, scope, ctl and log.
func loadClientFile(path, own string) (f clientFile, err error) {
	if f.Config, err = config.Load(path, os.Environ()); err != nil {
		return f, err
	}
	problems := slices.DeleteFunc(config.Validate(f.Config, stores.Support()), func(p config.Problem) bool {
		section, _, _ := strings.Cut(p.Path, ".")
		return !slices.Contains([]string{"scope", "ctl", "log"}, section) && !strings.HasPrefix(p.Path, own)
	})
	if err := config.Errors(problems); err != nil {
		return f, err
	}
	f.warnings = config.StartLines(problems)
	f.client, err = restclient.New(f.Ctl)
	return f, err
}
