package stores

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded"
)

const (
	// OpenTimeout bounds connecting to a store as a client.
	OpenTimeout = 10 * time.Second
	// ProbeTimeout bounds a read of the store by a caller that can do without the answer.
	ProbeTimeout = 3 * time.Second
)

// A Connector connects to a store as a client. Commands use Connect, and tests substitute a store in memory.
type Connector func(ctx context.Context, at Address) (dcs.Store, error)

// Connect connects to a store without becoming one of its nodes. The caller closes it.
func Connect(ctx context.Context, at Address) (dcs.Store, error) {
	if at.Config != nil {
		return Dial(ctx, at.Config, at.Cluster, nil)
	}
	secured, err := embedded.Security{Files: at.Files, Secret: at.Secret.Reveal(), Accept: at.Accept.Reveal()}.TLS("client")
	if err != nil {
		return nil, err
	}
	client, err := embedded.Dial(ctx, embedded.ClientConfig{
		Addrs: at.Addrs, Cluster: at.Cluster, TLS: secured,
	})
	if err != nil {
		return nil, err
	}
	return client, nil
}

// Open connects within OpenTimeout, and names the address in its error. The caller closes the store.
func (at Address) Open(ctx context.Context, connect Connector) (dcs.Store, error) {
	ctx, cancel := context.WithTimeout(ctx, OpenTimeout)
	defer cancel()
	store, err := connect(ctx, at)
	if err != nil {
		return nil, fmt.Errorf("open the store %s: %w", strings.Join(at.Addrs, ","), err)
	}
	return store, nil
}

// Exists reports whether the cluster at an address has a dynamic configuration already. An error means that this is unknown.
func Exists(ctx context.Context, at Address, connect Connector) (bool, error) {
	stored, err := StoredConfig(ctx, at, connect)
	return stored != nil, err
}

// StoredConfig returns the value of the config key of the cluster at an address, or nil if that key doesn't exist.
func StoredConfig(ctx context.Context, at Address, connect Connector) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	store, err := at.Open(ctx, connect)
	if err != nil {
		return nil, err
	}
	defer func() { _ = store.Close() }() // it was only read
	v, err := store.View(ctx, dcs.Linearizable)
	kv, there := v.Get(dcs.KeyConfig)
	if err != nil || !there {
		return nil, err
	}
	return append([]byte{}, kv.Value...), nil
}
