package configfile

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/client/session"
)

// PatroniOptions are the options of Patroni's own command line that validate or generate a configuration instead of
// running the agent.
type PatroniOptions struct {
	validate, generate, sample bool

	dsn                string
	ignorePorts, print bool
	asPatroni          bool // called by that name
}

// Add defines the options, and --version, on the agent's command. name is the name by which the binary was called.
func (o *PatroniOptions) Add(cmd *cobra.Command, name, version string) {
	f := cmd.Flags()
	f.BoolVar(&o.validate, "validate-config", false,
		"only check CONFIG and this host, and exit with 1 if there is a problem")
	f.BoolVarP(&o.ignorePorts, "ignore-listen-port", "i", false,
		"with --validate-config: accept ports that are in use, as on a running member")
	f.BoolVarP(&o.print, "print", "p", false,
		"with --validate-config: if CONFIG is valid, print it with environment variables applied and secrets hidden")
	f.BoolVar(&o.generate, "generate-config", false, "only write the configuration of a running PostgreSQL to CONFIG, or print it")
	f.StringVar(&o.dsn, "dsn", "", "with --generate-config: how to connect to it")
	f.BoolVar(&o.sample, "generate-sample-config", false, "only write a sample configuration to CONFIG, or print it")
	cmd.Version = version
	cmd.SetVersionTemplate("regent version {{.Version}}\n")
	if o.asPatroni = name == "patroni"; o.asPatroni {
		cmd.Version = fsm.PatroniVersion // scripts compare it
		cmd.SetVersionTemplate("patroni {{.Version}}\n")
	}
}

// Asked reports whether an option was given with which the agent is not run.
func (o *PatroniOptions) Asked() bool { return o.validate || o.generate || o.sample }

// Check refuses options that exclude each other.
func (o *PatroniOptions) Check() error {
	n := 0
	for _, asked := range []bool{o.validate, o.generate, o.sample} {
		if asked {
			n++
		}
	}
	if n > 1 {
		return errors.New("only one of --validate-config, --generate-config and --generate-sample-config can be given")
	}
	return nil
}

// Run validates or generates the configuration at path.
func (o *PatroniOptions) Run(ctx context.Context, app *session.App, path string) error {
	if o.validate {
		return validateHere(ctx, app, path, o.ignorePorts, o.print, o.asPatroni)
	}
	return writeConfigFile(ctx, app, generation{Sample: o.sample, DSN: o.dsn, File: path, Replace: true})
}
