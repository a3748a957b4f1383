package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
)

// clusterExists reports whether the cluster exists in the store that the file names.
func clusterExists(ctx context.Context, local *config.Config) (bool, error) {
	at, err := stores.AddressOf(local, local.Scope)
	if err != nil {
		return false, err
	}
	return stores.Exists(ctx, at, stores.Connect)
}

// validate checks a configuration. It ignores errors in bootstrap.dcs if the cluster exists, because that section is not read
// any more. Only the DCS knows that; while it doesn't answer, a member that has data counts as part of an existing cluster.
func validate(local *config.Config, exists func(context.Context, *config.Config) (bool, error)) (*config.Config, []config.Problem, error) {
	problems := config.Validate(local, stores.Support())
	refused := config.Errors(problems)
	if refused == nil || !slices.ContainsFunc(problems, config.Problem.OnlyNew) ||
		config.Errors(slices.DeleteFunc(slices.Clone(problems), config.Problem.OnlyNew)) != nil {
		return local, problems, refused
	}
	there, err := exists(context.Background(), local)
	if err != nil {
		if _, missing := os.Stat(filepath.Join(local.Postgres.DataDir, "PG_VERSION")); missing != nil {
			return local, problems, errors.Join(refused,
				fmt.Errorf("this only matters for a new cluster, but it is unknown whether this cluster exists: %w", err))
		}
		there = true
	}
	if !there {
		return local, problems, refused
	}
	local, problems = config.Settled(local, problems)
	return local, problems, nil
}
