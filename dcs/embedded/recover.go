package embedded

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
)

// Recovery is the way out of a lost quorum: one node's copy becomes the whole cluster. Raft cannot make that safe.
// Anything that the lost majority committed and this node never received is lost. If the majority is not lost after
// all, there are two stores, and so two primaries. Only an operator can know that, so recovery is never automatic.

// Copy is what a raft directory holds.
type Copy struct {
	ID   string
	Name string
	// Term and Index are those of the last entry. Of several nodes' copies, the one with the highest term is the most
	// advanced, and the index breaks a tie.
	Term  uint64
	Index uint64
	// Revision is that of the content after that entry. The last entries may never have been committed.
	Revision events.Revision
	// Holder is the value of the leader key; empty if there was none.
	Holder string
	Keys   int
	// Servers of the newest configuration.
	Servers []Server
}

// Inspect reads a raft directory that no agent uses. It returns ErrFolderInUse if one does, and ErrRefused if the
// directory holds nothing.
func Inspect(dir string, name events.NodeName) (Copy, error) {
	raftDir, err := openCopy(dir, name)
	if err != nil {
		return Copy{}, err
	}
	out, err := raftDir.read()
	return out, errors.Join(err, raftDir.close())
}

// Recover turns the copy in an unused raft directory into a cluster of one server at selfAddr, and returns the result.
// The server gets a new id, so it and any returning voters of the old cluster refuse each other. If the call fails or
// is interrupted, repeat it.
func Recover(dir string, name events.NodeName, selfAddr string) (Copy, error) {
	raftDir, err := openCopy(dir, name)
	if err != nil {
		return Copy{}, err
	}
	out, err := raftDir.recover(dir, name, selfAddr)
	return out, errors.Join(err, raftDir.close())
}

func openCopy(dir string, name events.NodeName) (*raftDir, error) {
	if _, err := os.Stat(filepath.Join(dir, logFile)); err != nil {
		return nil, fmt.Errorf("raft directory %s: %w: there is no copy of the store in it", dir, dcs.ErrRefused)
	}
	f, err := openRaftDir(dir, name, hclog.NewNullLogger())
	if err != nil {
		return nil, err
	}
	if f.fresh {
		return nil, errors.Join(fmt.Errorf("raft directory %s: %w: there is no copy of the store in it", dir, dcs.ErrRefused), f.close())
	}
	return f, nil
}

func (f *raftDir) recover(dir string, name events.NodeName, selfAddr string) (Copy, error) {
	id := newID(name)
	held, err := f.read()
	if err == nil {
		err = replace(dir, held.Servers)
	}
	if err != nil {
		return Copy{}, fmt.Errorf("recover %s: %w: %w", dir, dcs.ErrBroken, err)
	}
	alone := raft.Configuration{Servers: []raft.Server{{ID: id, Address: raft.ServerAddress(selfAddr)}}}
	_, transport := raft.NewInmemTransport("")
	err = raft.RecoverCluster(offlineConfig(id), newReplica(mono.Now), f.logs, f.logs, f.snaps, transport, alone)
	err = errors.Join(err, transport.Close())
	if err != nil {
		return Copy{}, fmt.Errorf("recover %s: %w: %w", dir, dcs.ErrBroken, err)
	}
	// If the process dies before this write, the directory's server is not in its own configuration. A starting agent then
	// finds itself outside the cluster, and another call completes the recovery.
	if err := writeDurably(filepath.Join(dir, idFile), string(id)+"\n"); err != nil {
		return Copy{}, fmt.Errorf("recover %s: %w: %w", dir, dcs.ErrBroken, err)
	}
	f.id = id
	return f.read()
}

// read replays the directory into a private state machine, and changes nothing.
func (f *raftDir) read() (Copy, error) {
	replica := newReplica(mono.Now)
	out := Copy{ID: string(f.id), Name: nameOf(f.id)}
	_, transport := raft.NewInmemTransport("")
	servers, err := raft.GetConfiguration(offlineConfig(f.id), replica, f.logs, f.logs, f.snaps, transport)
	err = errors.Join(err, transport.Close())
	if err != nil {
		return out, fmt.Errorf("read the copy: %w: %w", dcs.ErrBroken, err)
	}
	for _, server := range servers.Servers {
		out.Servers = append(out.Servers, serverOf(server))
	}
	// The snapshot is restored by now; what follows it is in the log.
	snaps, err := f.snaps.List()
	if err != nil {
		return out, fmt.Errorf("read the copy: %w: %w", dcs.ErrBroken, err)
	}
	if len(snaps) > 0 {
		out.Term, out.Index = snaps[0].Term, snaps[0].Index
	}
	last, err := f.logs.LastIndex()
	if err != nil {
		return out, fmt.Errorf("read the copy: %w: %w", dcs.ErrBroken, err)
	}
	for index := out.Index + 1; index <= last; index++ {
		var entry raft.Log
		if err := f.logs.GetLog(index, &entry); err != nil {
			return out, fmt.Errorf("read entry %d: %w: %w", index, dcs.ErrBroken, err)
		}
		if entry.Type == raft.LogCommand {
			replica.Apply(&entry)
		}
		out.Term, out.Index = entry.Term, entry.Index
	}
	v := replica.content()
	out.Revision, out.Keys, out.Holder = v.Revision, len(v.KVs), string(replica.lockHolder())
	return out, nil
}

func offlineConfig(id raft.ServerID) *raft.Config {
	conf := raft.DefaultConfig()
	conf.LocalID = id
	conf.NoLegacyTelemetry = true
	conf.Logger = hclog.NewNullLogger()
	return conf
}
