// Package onhost is the part of `regent apply` that runs on a host, as root: the requests, and their work. Each request
// can be repeated, and leaves nothing half done that its repeat would not finish. The agent knows of none of this.
package onhost

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/catalog"
	"github.com/pgregent/regent/internal/provision/install"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/internal/provision/remote"
)

// Verb names a request.
type Verb string

// The requests for any host.
const (
	// Hello replies with Identity. Names are the members' addresses, with a port.
	Hello Verb = "hello"
	// Lock keeps other runs from the host's part of the cluster Name, until the connection ends. Text names this run.
	Lock Verb = "lock"
	// Examine replies with the Findings for a Bundle.
	Examine Verb = "examine"
	// Join installs a Bundle, and replies with Unfinished.
	Join Verb = "join"
	// Retire stops a member or witness that has left the plan, and erases its secrets.
	Retire Verb = "retire"
	// RetireClient does that on the host of an application or of Prometheus, for the cluster Name with the ID Text.
	RetireClient Verb = "retire-client"
	// Inspect replies with the member's Server, compared with Dynamic. Names are the addresses that are shut out.
	Inspect Verb = "inspect"
	// Settle is Inspect after the differences have been put right.
	Settle Verb = "settle"
	// ResetSystem undoes ALTER SYSTEM for the keys Names.
	ResetSystem Verb = "reset-system"
	// EndMove makes a member give up the former repository, if the new one has the backup Name.
	EndMove Verb = "end-move"
	// Patch runs the command Text. The command outlives the connection.
	Patch Verb = "patch"
	// Reboot may end the connection before its reply.
	Reboot Verb = "reboot"
)

// The requests that a member carries out for the cluster.
const (
	// Look replies with State.
	Look Verb = "look"
	// Clients replies with the Names of the addresses from which this member has sessions of other roles than the agents'.
	Clients Verb = "clients"
	// Followers is Clients for the agents' roles.
	Followers Verb = "followers"
	// EndSessions ends those from the addresses Names, and those of Roles.
	EndSessions Verb = "end-sessions"
	// ComparePasswords replies with the Names of the roles that lack the password of a Bundle. Unknown has those that may lack it.
	ComparePasswords Verb = "compare-passwords"
	// SetPasswords gives the roles Names those of a Bundle. The member must be the primary.
	SetPasswords Verb = "set-passwords"
	// Share replaces the dynamic configuration Was with Dynamic.
	Share Verb = "share"
	// CompareCatalog replies with the Catalog for a Bundle.
	CompareCatalog Verb = "compare-catalog"
	// ConvergeCatalog makes the databases and users of a Bundle. The member must be the primary.
	ConvergeCatalog Verb = "converge-catalog"
	// ForgetPool has the members stop expecting the pool on the host with the hostname Name.
	ForgetPool Verb = "forget-pool"
	// AwaitWhole waits up to Wait for the members Names and for all voters, and replies with State.
	AwaitWhole Verb = "await-whole"
	// StepDown switches over if Name leads, and prefers Names.
	StepDown Verb = "step-down"
	// TakeVote removes Name from the embedded store, unless that would leave it without a majority.
	TakeVote Verb = "take-vote"
	// Remove removes all that is left of the member Name, which must have stopped.
	Remove Verb = "remove"
	// Restart is a rolling restart of the members that wait for one.
	Restart Verb = "restart"
	// RestartInPlace restarts the member Name, if it waits for that. It is for one that cannot switch over.
	RestartInPlace Verb = "restart-in-place"
	// FirstBackup begins a backup on the primary, if the cluster has never had one.
	FirstBackup Verb = "first-backup"
	// BackUpMoved makes a full backup on the primary, and replies with its Label in the new repository.
	BackUpMoved Verb = "back-up-moved"
)

// Request has the fields that its verb names.
type Request struct {
	Verb         Verb
	Bundle       []byte
	Options      install.Options
	Name, Text   string
	Names, Roles []string
	Wait         time.Duration
	Was, Dynamic plan.Tree
}

// Reply has the fields that the request's verb names.
type Reply struct {
	Identity       Identity
	Findings       install.Findings
	Server         Server
	Catalog        catalog.Findings
	Unfinished     bool
	Label          string
	State          State
	Names, Unknown []string
}

// Identity is what a host is before any check.
type Identity struct {
	Version string
	// Boot is different after a reboot.
	Boot      string
	Addresses []string
	// Host is the member or witness that it has joined as, in the cluster with that ID.
	Host      plan.Host
	ClusterID string
	HasData   bool
	Seen      plan.AppliedHost
}

// State is the cluster as its DCS has it.
type State struct {
	Leader string
	// Standby is set in a standby cluster, and Paused in maintenance mode.
	Standby, Paused bool
	// CommitsAlone is set if the primary reports that its commits wait for no standby.
	CommitsAlone bool
	// Members have a key, and Streaming and PendingRestart are some of them.
	Members, Streaming, PendingRestart []string
	// Servers are in the embedded store, and Voters are some of them.
	Servers, Voters []string
	// Answering are the members and servers that run.
	Answering []string
	Dynamic   plan.Tree
	// Pools are the PgBouncers whose sidecars are connected. A name begins with the hostname and a space.
	Pools []string
	// LoweredLimit is a parameter for which the leader must restart before its standbys, or empty.
	LoweredLimit string
	// HasSuccessor is set by AwaitWhole, if a switchover is possible.
	HasSuccessor bool
}

// Serve handles the requests on the command's input.
func Serve(ctx context.Context, a *session.App) error {
	return remote.Serve(ctx, a.ReadLine, a.Env.Out, func(ctx context.Context, text []byte, out, errs io.Writer) (any, error) {
		var r Request
		if err := json.Unmarshal(text, &r); err != nil {
			return nil, fmt.Errorf("read the request: %w", err)
		}
		env := a.Env
		env.Out, env.Err, env.Environ, env.Home = out, errs, nil, "" // root's own settings may name another cluster
		own := session.New(env)
		own.Target.File = plan.MemberFile
		return handle(ctx, own, r)
	})
}

func handle(ctx context.Context, a *session.App, r Request) (reply Reply, err error) {
	var b plan.Bundle
	if r.Bundle != nil {
		if b, err = plan.ReadBundle(r.Bundle); err != nil {
			return reply, fmt.Errorf("the bundle %w", err)
		}
	}
	switch r.Verb {
	case Hello:
		reply.Identity, err = identify(ctx, a, r.Names)
	case Lock:
		err = lock(ctx, a, "/run/regent-apply."+r.Name+".lock", r.Text)
	case Examine:
		reply.Findings, err = install.Examine(ctx, a, b, r.Options)
	case Join:
		var finished bool
		finished, err = install.Apply(ctx, a, b, r.Options)
		reply.Unfinished = !finished
	case Retire:
		err = install.Retire(ctx)
	case RetireClient:
		err = install.RetireClient(ctx, r.Name, r.Text)
	case Inspect:
		reply.Server, err = inspect(ctx, r.Dynamic, r.Names)
	case Settle:
		reply.Server, err = settle(ctx, r.Dynamic, r.Names)
	case ResetSystem:
		err = resetSystem(ctx, r.Names)
	case Share:
		err = share(ctx, a, r.Was, r.Dynamic)
	case CompareCatalog:
		reply.Catalog, err = catalog.Compare(ctx, install.Connect, b.Cluster, b.Secrets)
	case ConvergeCatalog:
		ctx, cancel := context.WithTimeout(ctx, 10*time.Minute) // no timeout of PostgreSQL ends a commit's wait for a standby
		defer cancel()
		err = catalog.Converge(ctx, install.Connect, b.Cluster, b.Secrets)
	case Patch:
		err = patch(ctx, a, r.Text)
	case Reboot:
		err = system(ctx, "systemctl", "reboot")
	case FirstBackup:
		err = system(ctx, "systemctl", "start", "regent-backup-first.service")
	case BackUpMoved:
		reply.Label, err = install.BackUpMoved(ctx)
	case EndMove:
		err = install.EndMove(ctx, r.Name)
	case Clients, Followers:
		reply.Names, err = clients(ctx, r.Verb == Followers)
	case EndSessions:
		err = endSessions(ctx, a, r.Names, r.Roles)
	case ComparePasswords:
		reply.Names, reply.Unknown, err = comparePasswords(ctx, b)
	case SetPasswords:
		err = setPasswords(ctx, b, r.Names)
	default:
		reply.State, err = onCluster(ctx, a, r)
	}
	return reply, err
}
