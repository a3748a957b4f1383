package setup

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/install"
	"github.com/pgregent/regent/internal/provision/plan"
)

const initHelp = "Plan a cluster, and write one bundle for each of its hosts into a private directory. `regent apply` then sets\n" +
	"up the hosts. This command contacts no host, and needs neither root nor PostgreSQL.\n\n" +
	"Each HOST is NAME=ADDRESS, or NAME=ADDRESS@SITE. The cluster gets generated passwords, its own certificate\n" +
	"authority, verified TLS, synchronous replication in quorum mode, and a database and user for the application.\n\n" +
	"Keep the directory. Run the command again to add a host, change an option, or renew the certificates. It keeps\n" +
	"all passwords, and all options that you do not give. A list that you give replaces the former one.\n" +
	"Databases, users and all settings go into its cluster.yml. The command prints what changes.\n\n" +
	"--rotate is for those who carry the bundles by hand: it makes one of the three rounds of `regent apply --rotate`.\n" +
	"After each, run `regent join` on all hosts, also on those of applications.\n" +
	"If the directory is lost, run the command with --from-member on a member, and then rotate.\n\n" +
	"Logins are read from variables, and then kept in secrets.yml: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for S3,\n" +
	"PATRONI_ETCD3_USERNAME and PATRONI_ETCD3_PASSWORD for etcd, and PATRONI_CONSUL_TOKEN for Consul.\n" +
	"REGENT_CA_PASSWORD opens an encrypted --ca-key, and is not kept."

// initOptions are the options of init.
type initOptions struct {
	plan.Request
	witnesses  []string
	fromMember bool
	// given has the values of the options that change the description, and setters copy those that were given.
	given   plan.Cluster
	setters map[string]func(*plan.Cluster)
	files   map[string]*string
}

func initCommand(a *session.App) *cobra.Command {
	o := &initOptions{given: plan.New("", ""), setters: map[string]func(*plan.Cluster){}}
	cmd := &cobra.Command{
		Use:   "init [OPTIONS] CLUSTER_NAME [HOST]...",
		Short: "Plan a cluster with TLS and backups, add a host, or renew the certificates",
		Long:  initHelp,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmdline.Usage(cmd, "Missing argument 'CLUSTER_NAME'.")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.complete(a, cmd, args); err != nil {
				return err
			}
			if o.fromMember {
				return recoverDirectory(cmd.Context(), a, o.Request)
			}
			result, err := plan.Apply(o.Request)
			if err != nil {
				return err
			}
			report(a, o.Dir, result)
			protect(cmd.Context(), a, o.Dir)
			return nil
		},
	}
	o.describing(cmd.Flags())
	o.others(cmd.Flags())
	return cmd
}

func protect(ctx context.Context, a *session.App, dir string) {
	for _, text := range plan.Protect(ctx, dir) {
		a.Errorf("\nWarning: %s\n", text)
	}
}

func recoverDirectory(ctx context.Context, a *session.App, r plan.Request) error {
	b, version, err := install.Recall(ctx, a, r.Name)
	if err == nil {
		err = plan.Recover(r.Dir, b, version)
	}
	if err == nil {
		a.Printf("%s/ has the plan and the passwords of the cluster %s, with the hosts %s.\nMove it to your own computer. %s",
			r.Dir, r.Name, plan.Names(b.Cluster.Hosts), afterRecovery(b.Cluster))
	}
	return err
}

// describing adds the options that are fields of the description.
func (o *initOptions) describing(f *pflag.FlagSet) {
	type c = plan.Cluster
	number := func(into *int, name string, _ int, help string) { f.Var((*decimal)(into), name, help) }
	option(o, f.StringSliceVar, "clients", func(c *c) *[]string { return &c.Clients },
		"the `NETWORKS` from which applications may connect, such as 10.0.0.0/24")
	option(o, f.StringVar, "backups", func(c *c) *string { return &c.Backups.To },
		"`WHERE` pgBackRest keeps backups and WAL: a directory that all members have mounted, or s3://BUCKET/PATH")
	option(o, f.StringVar, "s3-endpoint", func(c *c) *string { return &c.Backups.Endpoint },
		"the object store's `HOST[:PORT]`, if not Amazon's")
	option(o, f.StringVar, "s3-region", func(c *c) *string { return &c.Backups.Region }, "the bucket's `REGION`")
	option(o, f.BoolVar, "encrypt-backups", func(c *c) *bool { return &c.Backups.Encrypted },
		"encrypt the backups and the WAL with a generated key; to add this later, also give a new --backups")
	option(o, f.StringVar, "full-on", func(c *c) *string { return &c.Backups.FullOn },
		"the `DAYS` of the full backups, such as Wed,Sun or daily; the others are differential (default for a new repository: Sun)")
	option(o, f.StringVar, "verify-in", func(c *c) *string { return &c.Backups.VerifyIn },
		"let a standby verify the backups in this `DIRECTORY`, which needs room for the whole database")
	option(o, f.StringVar, "verify-on", func(c *c) *string { return &c.Backups.VerifyOn }, "the `DAYS` of the verifications (default: Mon)")
	option(o, f.StringVar, "database", func(c *c) *string { return &c.Creation.Database },
		"the `NAME` of the application's database (default: the cluster's)")
	option(o, f.StringVar, "user", func(c *c) *string { return &c.Creation.User }, "the `NAME` of its owner (default: the cluster's)")
	option(o, f.StringVar, "locale", func(c *c) *string { return &c.Creation.Locale }, "the databases' `LOCALE`")
	option(o, f.BoolVar, "async", func(c *c) *bool { return &c.Creation.Async },
		"replicate asynchronously: commits are faster, and a failover can lose the last ones")
	option(o, f.StringSliceVar, "name", func(c *c) *[]string { return &c.Names },
		"further `NAMES` or addresses for every member's certificate, such as a load balancer's or a virtual IP")
	option(o, number, "certificate-days", func(c *c) *int { return &c.CertificateDays }, "for how many `DAYS` a new certificate is valid")
	option(o, number, "postgres", func(c *c) *int { return &c.Postgres }, "the major `VERSION` of PostgreSQL, if hosts have several")
	option(o, number, "port", func(c *c) *int { return &c.Ports.Postgres }, "PostgreSQL's `PORT`")
	option(o, number, "rest-port", func(c *c) *int { return &c.Ports.REST }, "the REST API's `PORT`")
	option(o, number, "raft-port", func(c *c) *int { return &c.Ports.Raft }, "the embedded store's `PORT`")
	option(o, f.StringVar, "ssh-user", func(c *c) *string { return &c.SSHUser },
		"the `LOGIN` of regent apply on all hosts (default: that of your ssh configuration)")
	option(o, f.StringSliceVar, "app-hosts", func(c *c) *[]string { return &c.AppHosts },
		"the applications' `HOSTS`, on which regent apply sets up the router and the connection string")
	option(o, f.BoolVar, "pool", func(c *c) *bool { return &c.Pool },
		"give the applications' hosts a PgBouncer, so that a planned change of the primary fails no transaction")
	option(o, number, "takeover-after", func(c *c) *int { return &c.TakeoverAfter },
		"for how many `SECONDS` the primary may be unreachable before a standby takes over")
	option(o, f.StringSliceVar, "monitoring-hosts", func(c *c) *[]string { return &c.MonitoringHosts },
		"the `HOSTS` that get only Prometheus's configuration from regent apply")
	option(o, f.StringSliceVar, "etcd", func(c *c) *[]string { return &c.Etcd }, "use the etcd at these `URLS`, such as https://10.0.0.5:2379")
	option(o, f.StringVar, "consul", func(c *c) *string { return &c.Consul },
		"use the Consul agent at this `URL`, such as http://127.0.0.1:8500")
}

// decimal is a number in which a leading zero doesn't mean octal.
type decimal int

func (d *decimal) String() string { return strconv.Itoa(int(*d)) }
func (d *decimal) Type() string   { return "int" }

func (d *decimal) Set(text string) error {
	n, err := strconv.Atoi(text)
	*d = decimal(n)
	return err
}

func option[T any](o *initOptions, define func(*T, string, T, string), name string, field func(*plan.Cluster) *T, help string) {
	define(field(&o.given), name, *field(&o.given), help)
	o.setters[name] = func(c *plan.Cluster) { *field(c) = *field(&o.given) }
}

func (o *initOptions) others(f *pflag.FlagSet) {
	f.StringVar(&o.Dir, "dir", "", "the cluster's `DIRECTORY` (default: its name)")
	f.StringSliceVar(&o.witnesses, "witness", nil, "a `HOST` that votes in the embedded store, and runs no PostgreSQL")
	f.StringSliceVar(&o.Remove, "remove", nil, "take the host of this `NAME` out of the plan; regent apply then removes it from the cluster")
	f.BoolVar(&o.Renew, "renew", false, "give all members new certificates")
	f.Var((*decimal)(&o.Rotate), "rotate", "make the bundles for this `ROUND` of replacing the authority: 1, 2 or 3")
	f.BoolVar(&o.fromMember, "from-member", false, "make a lost directory again, from the member on this host (as root)")
	f.StringVar(&o.StandbyOf, "standby-of", "", "plan a standby cluster, with the authority and logins of the cluster in this `DIRECTORY`")
	f.StringVar(&o.CloneOf, "clone-of", "", "begin as a copy of the backups of the cluster in this `DIRECTORY`, which are only read")
	f.StringVar(&o.ToTime, "to-time", "", "with --clone-of: copy what was committed up to this `TIME`; the default time zone is yours")
	f.StringVar(&o.CACert, "ca-cert", "", "sign with your own authority: the `FILE` with its certificate, followed by its issuers")
	f.StringVar(&o.CAKey, "ca-key", "", "the `FILE` with that authority's key, which is not copied")
	o.files = map[string]*string{
		plan.S3CAFile:      f.String("s3-ca", "", "the `FILE` with the authority of the object store's certificate, if that is private"),
		plan.StoreCAFile:   f.String("dcs-ca", "", "the `FILE` with the authority of etcd's or Consul's certificate"),
		plan.StoreCertFile: f.String("dcs-cert", "", "the `FILE` with a client certificate for etcd or Consul"),
		plan.StoreKeyFile:  f.String("dcs-key", "", "the `FILE` with its key"),
	}
}

// complete turns the arguments, options and variables into the request.
func (o *initOptions) complete(a *session.App, cmd *cobra.Command, args []string) error {
	o.Name, o.Dir, o.Now = args[0], cmp.Or(o.Dir, plan.DefaultDir(args[0])), a.Env.Now()
	if strings.Contains(o.Name, "=") {
		return cmdline.Usage(cmd, "The cluster's name must come before the hosts, as in: regent init shop %s", session.Printable(o.Name))
	}
	for _, name := range []string{"database", "user", "dir", "standby-of", "clone-of", "ssh-user", "full-on", "verify-in", "verify-on"} {
		if value := cmd.Flag(name).Value.String(); strings.HasPrefix(value, "--") {
			return cmdline.Usage(cmd, "--%s lacks its value, because %s is an option.", name, session.Printable(value))
		}
	}
	if cmd.Flags().Changed("rotate") && (o.Rotate < plan.RoundTrust || o.Rotate > plan.RoundDrop) {
		return cmdline.Usage(cmd, "--rotate takes a round: 1, 2 or 3.")
	}
	if err := o.readClone(a, cmd); err != nil {
		return err
	}
	others := len(args) - 1
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && f.Name != "dir" && f.Name != "from-member" {
			others++
		}
	})
	if o.fromMember && others > 0 {
		return cmdline.Usage(cmd, "--from-member takes no hosts, and no option except --dir. Give those in the next command.")
	}
	members := args[1:]
	for i, text := range slices.Concat(members, o.witnesses) {
		h, err := plan.ParseHost(text)
		if err != nil {
			return cmdline.Usage(cmd, "%v", err)
		}
		h.Witness = i >= len(members)
		o.Hosts = append(o.Hosts, h)
	}
	o.Options = func(c *plan.Cluster) {
		cmd.Flags().Visit(func(f *pflag.Flag) {
			if set := o.setters[f.Name]; set != nil {
				set(c)
			}
		})
		if _, _, s3 := c.Backups.S3(); !s3 && cmd.Flags().Changed("backups") { // the backups may leave an object store
			c.Backups.Endpoint, c.Backups.Region = o.given.Backups.Endpoint, o.given.Backups.Region
		}
	}
	o.Files = map[string]string{}
	for name, path := range o.files {
		o.Files[name] = *path
	}
	o.CAPassword = a.Variable("REGENT_CA_PASSWORD")
	o.Logins = plan.Secrets{
		S3KeyID: a.Variable("AWS_ACCESS_KEY_ID"), S3Key: a.Variable("AWS_SECRET_ACCESS_KEY"), ConsulToken: a.Variable("PATRONI_CONSUL_TOKEN"),
		EtcdUser: a.Variable("PATRONI_ETCD3_USERNAME"), EtcdPassword: a.Variable("PATRONI_ETCD3_PASSWORD"),
	}
	return nil
}

// readClone refuses an empty value, which is a script's mistake, and would give an empty cluster or the end of the archive.
func (o *initOptions) readClone(a *session.App, cmd *cobra.Command) error {
	timed := cmd.Flags().Changed("to-time")
	if o.CloneOf == "" && (timed || cmd.Flags().Changed("clone-of")) {
		return cmdline.Usage(cmd, "Name the directory of the cluster to copy with --clone-of.")
	}
	if !timed {
		return nil
	}
	at, err := a.ParseTime(o.ToTime)
	if err != nil || at.After(o.Now) {
		return cmdline.Usage(cmd, "Invalid value for '--to-time': '%s' is not a past time like '2026-12-24 10:00:00+01:00'.",
			session.Printable(o.ToTime))
	}
	o.ToTime = at.Format("2006-01-02 15:04:05.999999-07:00")
	return nil
}
