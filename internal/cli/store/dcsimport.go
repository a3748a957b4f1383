package store

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
)

// importing holds the options of dcs import.
type importing struct {
	from  string
	force bool
}

func dcsImportCommand(a *session.App) *cobra.Command {
	o := importing{}
	cmd := &cobra.Command{
		Use:   "import [OPTIONS] --from SOURCE [CLUSTER_NAME]",
		Short: "Copy a Patroni cluster's dynamic configuration from a DCS that Regent does not support",
		Long: "Copy a Patroni cluster's dynamic configuration, system identifier and history from a DCS that Regent does not\n" +
			"support. They are written to the DCS in the configuration file (-c), with maintenance mode on. The import is\n" +
			"refused if that DCS has another cluster with the same name. The old DCS is not changed.\n\n" +
			"SOURCE is one of:\n" +
			"  FILE                  the patroni.yml that the members still use. If it has a section `etcd:`, the keys are\n" +
			"                        read through etcd's v2 API. Otherwise that member's Patroni is asked.\n" +
			"  http://HOST:PORT      an etcd with the v2 API, or the REST API of any member's Patroni\n" +
			"  FILE                  the output of `patronictl show-config`, for a cluster that is no longer running\n\n" +
			"docs/from-patroni.md describes the whole migration.",
		Args: cmdline.AtMostOneArg,
		RunE: cmdline.Run(a, func(ctx context.Context, args []string) error {
			if o.from == "" {
				return session.Fail("Give --from to say where the cluster is now")
			}
			return importCluster(ctx, a, strings.Join(args, ""), o)
		}),
	}
	cmd.Flags().StringVar(&o.from, "from", "", "the `SOURCE` to copy from, as described above")
	cmd.Flags().BoolVar(&o.force, "force", false, "import even if the old cluster is not in maintenance mode")
	cmdline.TargetFlags(a, cmd)
	return cmd
}

func importCluster(ctx context.Context, a *session.App, name string, o importing) error {
	c, err := a.Load()
	if err != nil {
		return err
	}
	name = cmp.Or(name, c.Scope)
	former, runs, err := readFormer(ctx, a, o.from, c, name)
	if err != nil {
		return err
	}
	shared, err := pyfmt.Parse(former.Config)
	if err != nil || !shared.IsObject() {
		return session.Fail("%s has no dynamic configuration of cluster %s", o.from, name)
	}
	if runs && !shared.Get("pause").IsOn() && !o.force {
		return session.Fail("The old cluster is not in maintenance mode: " +
			"give it `patronictl pause --wait` first, so that nobody fails over while " +
			"the members change their store. Nothing was written")
	}
	raw, _, err := dcs.PatchConfig(former.Config, []byte(`{"pause":true}`))
	if err != nil {
		return err
	}
	_, problems := config.ParseDynamic(raw)
	if err := config.Errors(problems); err != nil {
		return session.Fail("No member would start with the cluster's dynamic configuration; change it there first. Nothing was written: %v", err)
	}
	former.Config = raw
	s, err := a.Open(ctx, name)
	if err != nil {
		return explainNoRaft(a, c, shared, err)
	}
	defer s.Close()
	return takeFormer(ctx, s, former)
}

// explainNoRaft explains what to do if the embedded store isn't running yet. It starts with the first agents, and takes
// its content from bootstrap.dcs.
func explainNoRaft(a *session.App, c *config.Config, shared pyjson.Value, err error) error {
	if c.Store != "raft" {
		return err
	}
	shared.Set("pause", pyjson.Bool(true))
	first, bootstrap := pyjson.Object(), pyjson.Object()
	bootstrap.Set("dcs", shared)
	first.Set("bootstrap", bootstrap)
	a.Printf("%s", pyfmt.Ordered(first))
	return session.Fail("The store `raft:` is in the agents, and none runs yet. "+
		"Put the lines above into the members' new files, in place of their\n"+
		"bootstrap.dcs: the store begins with them, in maintenance mode (%v)", err)
}

// takeFormer writes the imported data, unless the new store already has such a cluster.
func takeFormer(ctx context.Context, s *session.Session, f stores.Former) error {
	c, err := s.View(ctx)
	if err != nil {
		return err
	}
	switch id := c.Initialize.SystemID; {
	case c.Initialize.Version != 0 && id != f.SystemID && f.SystemID != "":
		return session.Fail("The new store knows another cluster %s already (system identifier %s, not %s). Nothing was written",
			s.Name, id, f.SystemID)
	case c.Leader.Locked():
		return session.Fail("%s leads cluster %s in the new store already. Nothing was written", c.Leader.Name, s.Name)
	case c.Config.Stored() != 0 && string(c.Config.Raw) == string(f.Config):
		s.Println("The new store has all that already")
		return nil
	case c.Config.Stored() != 0, c.Initialize.Version != 0 && f.SystemID == "":
		return session.Fail("The new store has a configuration of cluster %s already. Nothing was written; "+
			"if it is left from an attempt, take it away "+
			"with `patronictl remove`", s.Name)
	}
	t := dcs.Txn{
		Guards: []dcs.Guard{
			{Key: dcs.KeyConfig, Absent: true}, dcs.Unchanged(dcs.KeyInitialize, c.Initialize.Version),
		},
		Writes: []dcs.Write{dcs.Put(dcs.KeyConfig, f.Config)},
	}
	if f.SystemID != "" {
		t.Writes = append(t.Writes, dcs.Put(dcs.KeyInitialize, dcs.EncodeInitialize(f.SystemID)))
	}
	if history, err := dcs.CompactJSON(f.History); err == nil {
		t.Writes = append(t.Writes, dcs.Put(dcs.KeyHistory, history))
	}
	switch err := s.Commit(ctx, t); {
	case errors.Is(err, dcs.ErrRefused):
		return session.Fail("Another client has created cluster %s in the new store meanwhile. Nothing was written", s.Name)
	case errors.Is(err, dcs.ErrUnknown):
		return session.Fail("It isn't known whether the new store took it (%v). Run the command again", err)
	case err != nil:
		return session.Fail("Could not write to the new store: %v", err)
	}
	s.Printf("Cluster %s is known to the new store, in maintenance mode. Now exchange the agents, the replicas' first; "+
		"then give the command resume\n", s.Name)
	return nil
}

// readFormer reads the data to import. runs reports whether it came from a running member or store, and not from a
// file.
func readFormer(ctx context.Context, a *session.App, from string, c *config.Config, name string) (f stores.Former, runs bool, err error) {
	if strings.HasPrefix(from, "http://") || strings.HasPrefix(from, "https://") {
		f, err = stores.ReadEtcd2(ctx, config.EtcdAt(from), dcs.BasePath(c.Namespace, name))
		if errors.Is(err, stores.ErrNoEtcd2) {
			f, err = formerOfMember(ctx, a, c.Ctl, from, err)
		}
		return f, true, err
	}
	text, err := os.ReadFile(from)
	if err != nil {
		return f, false, session.Fail("%s can't be read: %v", from, err)
	}
	if raw, err := config.ToJSON(from, text); err != nil {
		return f, false, session.Failure(err.Error())
	} else if shared, err := pyfmt.Parse(raw); err != nil || shared.Get("scope").IsNull() &&
		shared.Get("postgresql").Get("data_dir").IsNull() {
		return stores.Former{Config: raw}, false, err
	}
	old, err := config.Load(from, nil)
	switch {
	case err != nil:
		return f, false, err
	case old.Store == "etcd":
		f, err = stores.ReadEtcd2(ctx, old.Etcd2(), dcs.BasePath(old.Namespace, old.Scope))
	default:
		f, err = formerOfMember(ctx, a, old.Ctl, strings.TrimSuffix(old.REST.URL(), "/patroni"), nil)
	}
	return f, true, err
}

// formerOfMember asks a Patroni, whatever its store is.
func formerOfMember(ctx context.Context, a *session.App, c config.Ctl, base string, before error) (stores.Former, error) {
	caller, err := a.Env.Dial(c)
	if err != nil {
		return stores.Former{}, err
	}
	get := func(path string) (json.RawMessage, error) {
		status, reply, err := caller.Call(ctx, http.MethodGet, strings.TrimSuffix(base, "/")+"/"+path, nil)
		if err == nil && status != http.StatusOK {
			err = fmt.Errorf("status code=%d", status)
		}
		if err != nil {
			return nil, errors.Join(before, fmt.Errorf("ask the Patroni at %s for its /%s: %w", base, path, err))
		}
		return reply, nil
	}
	f := stores.Former{}
	status, err := get("patroni")
	if err != nil {
		return f, err
	}
	member, err := restclient.ParseStatus(status)
	if err != nil {
		return f, session.Fail("%s is neither an etcd with its v2 API nor a Patroni", base)
	}
	f.SystemID = member.System
	if f.Config, err = get("config"); err != nil {
		return f, err
	}
	f.History, err = get("history")
	return f, err
}
