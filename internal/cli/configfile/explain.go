package configfile

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
)

func explainSettingCommand(a *session.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "explain [OPTIONS] KEY [FILE]",
		Short: "Print where a setting's value comes from",
		Long: "Print a setting's default, and its values in the dynamic configuration, the member's file and the PATRONI_*\n" +
			"variables. Then say which one applies. KEY is a path such as ttl, restapi.listen or\n" +
			"postgresql.parameters.work_mem. For a PostgreSQL parameter, its name is enough.\n\n" +
			"Secrets are hidden. A value from ALTER SYSTEM is shown if the member's data directory is readable. Settings of\n" +
			"a role or a database are not shown.",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmdline.Usage(cmd, "Missing argument 'KEY'.")
			}
			return cmdline.AtMostOneArg(cmd, args[1:])
		},
		RunE: cmdline.Run(a, func(ctx context.Context, args []string) error {
			if len(args) > 1 {
				a.Target.File = args[1]
			}
			return explainKey(ctx, a, args[0])
		}),
	}
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func explainKey(ctx context.Context, a *session.App, key string) error {
	file, err := a.ConfigFile()
	if err != nil {
		return err
	}
	x, err := config.Explain(file, a.Env.Environ, nil, key)
	if err != nil {
		return err
	}
	unknown := ""
	if x.Shared {
		shared, err := sharedConfig(ctx, a)
		if err != nil {
			unknown = err.Error()
		} else if x, err = config.Explain(file, a.Env.Environ, shared, key); err != nil {
			return err
		}
	}
	unread := addAlterSystem(a, file, &x)
	t := session.Table{Title: x.Key, Header: []string{"Source", "Value", "Counts", "Where"}, Right: make([]bool, 4)}
	for _, l := range x.Layers {
		counts, where := "", l.Place
		switch {
		case l.Name == "/config" && unknown != "":
			l.Value = "?"
		case l.Counts && unknown != "" && l.Name == "default":
			counts = "unless shared"
		case l.Counts:
			counts = "yes"
		case l.Note != "":
			counts = "no: " + l.Note
		}
		t.Rows = append(t.Rows, []string{l.Name, l.Value, counts, where})
	}
	a.Printf("%s", t)
	for _, line := range []string{x.Remark, x.Doc} {
		if line != "" {
			a.Println(line)
		}
	}
	if unknown != "" {
		a.Env.Log.Warn("The dynamic configuration is not known: " + unknown)
	}
	if unread != nil {
		a.Env.Log.Warn("Whether ALTER SYSTEM overrides it is not known: " + unread.Error())
	}
	return nil
}

// addAlterSystem adds what the member's postgresql.auto.conf says of a parameter. PostgreSQL reads that file last.
func addAlterSystem(a *session.App, file string, x *config.Explanation) error {
	name, isParameter := strings.CutPrefix(strings.ToLower(x.Key), "postgresql.parameters.")
	if !isParameter {
		return nil
	}
	local, err := config.Load(file, a.Env.Environ)
	if err != nil || local.Postgres.DataDir == "" {
		return err
	}
	value, set, err := pgmgr.AlteredValue(local.Postgres.DataDir, name)
	if !set {
		return err
	}
	l := config.Layer{Name: "ALTER SYSTEM", Place: "postgresql.auto.conf", Value: scrub.Words(value), Counts: pgmgr.AlterSystemWins(name)}
	if scrub.Names(name) || name == "primary_conninfo" {
		l.Value = "***"
	}
	if l.Counts {
		for i := range x.Layers {
			x.Layers[i].Counts = false
		}
		x.Remark = "ALTER SYSTEM overrides the configuration on this member. To undo that: ALTER SYSTEM RESET " + name + ", then reload."
		if name == "synchronous_standby_names" {
			x.Remark += " In synchronous mode the agent removes that value by itself."
		}
	} else {
		l.Note = "the agent decides"
	}
	x.Layers = append(x.Layers, l)
	return nil
}

// sharedConfig reads the dynamic configuration. It returns an empty mapping if the cluster has none.
func sharedConfig(ctx context.Context, a *session.App) (json.RawMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, stores.ProbeTimeout)
	defer cancel()
	s, err := a.Open(ctx, "")
	if err != nil {
		return nil, err
	}
	defer s.Close()
	v, err := s.Store.View(ctx, dcs.Linearizable)
	if err != nil {
		return nil, fmt.Errorf("read cluster %s: %w", s.Name, err)
	}
	return dcs.Decode(v).Config.Raw, nil
}
