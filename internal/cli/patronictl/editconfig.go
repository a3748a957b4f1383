package patronictl

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
)

// editOptions is how the dynamic configuration is to be changed.
type editOptions struct {
	replace, apply string // files; - is stdin
	set, pg        []string
	quiet, force   bool
}

func editConfigCommand(a *session.App) *cobra.Command {
	var o editOptions
	cmd := &cobra.Command{
		Use:   "edit-config [OPTIONS] [CLUSTER_NAME]",
		Short: "Edit cluster configuration",
		Long: "Change the dynamic configuration, which all members share. Give the changes as options or in a file, or edit\n" +
			"them in $EDITOR. The command shows the difference before it applies it. It never overwrites a change that\n" +
			"somebody else has made in the meantime.",
		Args: cmdline.AtMostOneArg,
		RunE: cmdline.OnCluster(a, func(ctx context.Context, s *session.Session, c session.Cluster) error {
			return editConfig(ctx, s, c, o)
		}),
	}
	f := cmd.Flags()
	f.BoolVarP(&o.quiet, "quiet", "q", false, "don't show the difference")
	f.StringArrayVarP(&o.set, "set", "s", nil, "`KEY=VALUE`: set a value; levels are separated by dots, null removes")
	f.StringArrayVarP(&o.pg, "pg", "p", nil, "`KEY=VALUE`: set a parameter of PostgreSQL")
	f.StringVar(&o.apply, "apply", "", "`FILE` with changes to merge; - for stdin")
	f.StringVar(&o.replace, "replace", "", "`FILE` with the whole configuration; - for stdin")
	f.BoolVar(&o.force, "force", false, "ask nothing")
	cmdline.TargetFlags(a, cmd)
	return cmd
}

// editConfig changes the configuration that was read, and writes it only if it is still that.
func editConfig(ctx context.Context, s *session.Session, c session.Cluster, o editOptions) error {
	if err := o.fits(c); err != nil {
		return err
	}
	record := c.Dynamic.Get("regent").Get("plan")
	c.Dynamic = withRecord(c.Dynamic, pyjson.Value{})
	next, text, err := edited(ctx, s, c, o)
	if err != nil {
		return err
	}
	next = withRecord(next, pyjson.Value{})
	now, after := pyfmt.YAML(c.Dynamic), pyfmt.YAML(next)
	if now == after && configReadable(c) {
		s.Println("Not changed")
		return nil
	}
	if !o.quiet {
		showDiff(ctx, s.App, now, after, !o.force)
	}
	if (o.apply == "-" || o.replace == "-") && !o.force {
		s.Println("Use --force option to apply changes")
		s.NoteFailure()
		return nil
	}
	raw, err := dcs.CompactJSON([]byte(withRecord(next, record).JSON()))
	if err != nil {
		return fmt.Errorf("write the configuration: %w", err)
	}
	raw = dcs.KeepMove(c.Move, raw)
	if err := config.Meaningless(c.Config.Raw, raw); err != nil {
		return keepEdit(s, text, err)
	}
	problems := config.Introduced(c.Config.Raw, raw)
	if err := config.Errors(problems); err != nil {
		return keepEdit(s, text, err)
	}
	if err := config.ChangeKeptByAll(c.Config.Raw, raw, c.Members); err != nil {
		return keepEdit(s, text, err)
	}
	for _, line := range config.StartLines(problems) {
		s.Env.Log.Warn(line)
	}
	if !o.force {
		sure, err := s.Confirm(ctx, "Apply these changes?")
		if err != nil || !sure {
			return err
		}
	}
	if err := s.WriteConfig(ctx, c, raw); err != nil {
		return keepEdit(s, text, err)
	}
	s.Println("Configuration changed")
	warnOfPlan(s, c.Config.Raw, raw)
	if c.Dynamic.Get("postgresql").JSON() != next.Get("postgresql").JSON() {
		warnOfOverrides(s, c.Dynamic, next, raw)
		warnOfRejections(ctx, s, c)
	}
	return nil
}

// withRecord sets or removes the record of `regent apply`, which is no setting. No edit changes it.
func withRecord(dynamic, record pyjson.Value) pyjson.Value {
	if record.IsNull() && dynamic.Get("regent").Get("plan").IsNull() {
		return dynamic
	}
	return setPath(dynamic, []string{"regent", "plan"}, "", record)
}

// configReadable reports whether the config key exists and is a mapping.
func configReadable(c session.Cluster) bool { return c.Config.Version != 0 && c.Dynamic.IsObject() }

// fits refuses a partial change of a configuration that is missing or unreadable, because all other settings would
// silently get their defaults. Replacing it as a whole is allowed.
func (o editOptions) fits(c session.Cluster) error {
	switch {
	case configReadable(c):
		return nil
	case c.Config.Stored() == 0 && (o.replace == "" || len(c.Members) == 0):
		return session.Fail("The config key does not exist in the cluster %s", c.Name)
	case o.replace == "":
		return session.Fail("The config key of cluster %s is not a JSON mapping. Replace it with --replace FILE. "+
			"The last valid configuration is in patroni.dynamic.json in each member's data directory", c.Name)
	}
	return nil
}

// edited is the configuration after all changes; text is what was written in an editor.
func edited(ctx context.Context, s *session.Session, c session.Cluster, o editOptions) (next pyjson.Value, text string, err error) {
	next = c.Dynamic
	if o.replace != "" {
		if next, err = readYAML(s.App, o.replace); err != nil {
			return next, "", err
		}
	}
	if o.apply != "" {
		patch, err := readYAML(s.App, o.apply)
		if err != nil {
			return next, "", err
		}
		merged, _, err := dcs.PatchConfig([]byte(next.JSON()), []byte(patch.JSON()))
		if err != nil {
			return next, "", session.Fail("The changes can't be merged: %v", err)
		}
		if next, err = pyfmt.Parse(merged); err != nil {
			return next, "", err
		}
	}
	pairs := append([]string(nil), o.set...)
	for _, p := range o.pg {
		pairs = append(pairs, "postgresql.parameters."+p)
	}
	for _, pair := range pairs {
		if next, err = setPair(next, pair); err != nil {
			return next, "", err
		}
	}
	if o.replace == "" && o.apply == "" && len(pairs) == 0 {
		return inEditor(ctx, s, c)
	}
	return next, "", nil
}

// readYAML reads a mapping from a file, or from stdin.
func readYAML(a *session.App, file string) (pyjson.Value, error) {
	text, err := readInput(a, file)
	if err != nil {
		return pyjson.Value{}, session.Fail("%s can't be read: %v", file, err)
	}
	return parseYAML(file, text)
}

func readInput(a *session.App, file string) ([]byte, error) {
	if file == "-" {
		return io.ReadAll(a.Env.In)
	}
	return os.ReadFile(file)
}

func parseYAML(source string, text []byte) (pyjson.Value, error) {
	raw, err := config.ToJSON(source, text)
	if err != nil {
		return pyjson.Value{}, session.Failure(err.Error())
	}
	return pyfmt.Parse(raw)
}

// setPair carries out KEY=VALUE, the value being YAML.
func setPair(v pyjson.Value, pair string) (pyjson.Value, error) {
	path, text, ok := strings.Cut(pair, "=")
	if !ok {
		return v, session.Fail("Invalid parameter setting %s", pair)
	}
	doc, err := parseYAML(pair, []byte("value: "+strings.TrimSpace(text)+"\n"))
	if err != nil {
		return v, session.Fail("Invalid value in %s: %v", pair, err)
	}
	return setPath(v, strings.Split(strings.TrimSpace(path), "."), "", doc.Get("value")), nil
}

// setPath sets a value at a path below v. at is v's own path. A PostgreSQL parameter is a single key, even if it has
// dots. Mappings that become empty are removed.
func setPath(v pyjson.Value, path []string, at string, item pyjson.Value) pyjson.Value {
	if at == ".postgresql.parameters" {
		path = []string{strings.Join(path, ".")}
	}
	key := path[0]
	if len(path) > 1 {
		below := v.Get(key)
		if !below.IsObject() {
			below = pyjson.Object()
		}
		item = setPath(below, path[1:], at+"."+key, item)
		if len(item.Keys()) == 0 {
			item = pyjson.Value{}
		}
	}
	out := pyjson.Object()
	for _, k := range v.Keys() {
		if k != key || !item.IsNull() {
			out.Set(k, v.Get(k))
		}
	}
	if !item.IsNull() {
		out.Set(key, item)
	}
	return out
}

// inEditor lets the operator edit the whole configuration as YAML.
func inEditor(ctx context.Context, s *session.Session, c session.Cluster) (next pyjson.Value, text string, err error) {
	file, err := tempYAML(s.Name + "-config")
	if err != nil {
		return next, "", fmt.Errorf("make a file to edit: %w", err)
	}
	defer func() { _ = os.Remove(file.Name()) }() // keepEdit saves a copy if needed
	_, err = file.WriteString(pyfmt.YAML(c.Dynamic))
	if err = errors.Join(err, file.Close()); err != nil {
		return next, "", fmt.Errorf("write the file to edit: %w", err)
	}
	code, err := s.Env.Edit(ctx, editors(s.App), file.Name())
	switch {
	case err != nil:
		return next, "", session.Fail("No editor could be started (%v). Set EDITOR, or use -s, -p, --apply or --replace", err)
	case code != 0:
		return next, "", session.Fail("Editor exited with return code %d", code)
	}
	edited, err := os.ReadFile(file.Name())
	if err != nil {
		return next, "", fmt.Errorf("read the edited file: %w", err)
	}
	next, err = parseYAML("the configuration", edited)
	return next, string(edited), keepEdit(s, string(edited), err)
}

// keepEdit saves what an operator wrote in an editor when it could not be applied.
func keepEdit(s *session.Session, text string, err error) error {
	if err == nil || text == "" {
		return err
	}
	file, saveErr := tempYAML(s.Name + "-config-rejected")
	if saveErr == nil {
		_, saveErr = io.Copy(file, bytes.NewBufferString(text))
		saveErr = errors.Join(saveErr, file.Close())
	}
	if saveErr != nil {
		return err
	}
	return session.Fail("%v\nWhat you wrote is kept in %s", err, file.Name())
}

// tempYAML creates a temporary file. The prefix may have slashes, as a cluster's name may.
func tempYAML(prefix string) (*os.File, error) {
	return os.CreateTemp("", strings.ReplaceAll(prefix, "/", "_")+"-*.yaml")
}

// editors returns the editors to try, the operator's own first.
func editors(a *session.App) []string {
	if e := a.Variable("EDITOR"); e != "" {
		return []string{e}
	}
	return []string{"editor", "vi"}
}
