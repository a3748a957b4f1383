package main

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/internal/sandbox"
)

// storeChoice is where a command's agents keep their state: --store and --server.
type storeChoice struct {
	store, server string
	kubernetes    bool // the command also runs on Kubernetes
}

// kind returns the chosen store, or an error that lists the valid ones.
func (c storeChoice) kind() (sandbox.StoreKind, error) {
	kind, all := sandbox.StoreKind(c.store), sandbox.StoreKinds()
	if c.kubernetes {
		all = append(all, sandbox.KubernetesKinds()...)
	}
	if !slices.Contains(all, kind) {
		return "", fmt.Errorf("--store %s: the stores are %v", c.store, all)
	}
	return kind, nil
}

// find locates the server's binary. Call it before entering the sandbox. The embedded store has none.
func (c storeChoice) find() (programs []string, err error) {
	kind, err := c.kind()
	if err != nil {
		return nil, err
	}
	path, err := sandbox.FindStore(kind, c.server)
	if err != nil {
		return nil, fmt.Errorf("%w with --server", err)
	}
	if path != "" {
		programs = []string{path}
	}
	return programs, nil
}

// binaries returns the value for live.Options.Programs.
func (c storeChoice) binaries(b *sandbox.Base) map[sandbox.StoreKind]string {
	return map[sandbox.StoreKind]string{sandbox.StoreKind(c.store): c.program(b)}
}

// program returns the path of the server's binary inside the sandbox.
func (c storeChoice) program(b *sandbox.Base) string {
	if c.server != "" {
		return filepath.Join(b.Bin, filepath.Base(c.server))
	}
	return filepath.Join(b.Bin, sandbox.StoreKind(c.store).Program())
}
