package kubernetes

import (
	"context"
	"errors"
	"fmt"

	"github.com/pgregent/regent/dcs"
)

// A Search finds a cluster that may be in another namespace than the client's.
type namespaceSearch struct {
	Other string
	// Signs show where the cluster is. The first that selects anything decides.
	Signs []selection
	// Required makes it an error that none does.
	Required bool
}

// Search makes the client look for its cluster before the first request. Call it before any other method.
func (c *apiClient) Search(s namespaceSearch) { c.search = &s }

// Namespace returns the cluster's namespace, or "" until a search has found it.
func (c *apiClient) Namespace() string {
	if c.search == nil {
		return c.namespace
	}
	if found := c.found.Load(); found != nil {
		return *found
	}
	return ""
}

// locate returns the namespace for a request. Once the cluster has been found, the result never changes.
func (c *apiClient) locate(ctx context.Context) (string, error) {
	if known := c.Namespace(); known != "" || c.search == nil {
		return known, nil
	}
	first, other := c.namespace, c.search.Other
	var errFirst, errOther error
	for _, sign := range c.search.Signs {
		var inFirst, inOther bool
		if inFirst, errFirst = c.has(ctx, first, sign); errFirst != nil && !errors.Is(errFirst, errForbidden) {
			return "", errFirst
		}
		if inOther, errOther = c.has(ctx, other, sign); errOther != nil && !errors.Is(errOther, errForbidden) {
			return "", errOther
		}
		switch {
		case inFirst && inOther:
			return "", fmt.Errorf("%w: the namespaces %s and %s both have %s with the labels %s: set both `namespace` and "+
				"`kubernetes.namespace` to the one that you mean", dcs.ErrBroken, first, other, sign.Resource, sign.Selector())
		case inFirst:
			return c.keep(first), nil
		case inOther:
			return c.keep(other), nil
		}
	}
	sign := c.search.Signs[0]
	switch {
	case c.search.Required:
		return "", errors.Join(fmt.Errorf("%w: found no %s named %s with the labels %s in the namespaces %s and %s",
			dcs.ErrUnavailable, sign.Resource, sign.Name, sign.Selector(), first, other), errFirst, errOther)
	case errFirst != nil:
		return other, nil
	default:
		return first, nil
	}
}

func (c *apiClient) has(ctx context.Context, namespace string, s selection) (bool, error) {
	list, err := c.listIn(ctx, namespace, s)
	return len(list.Items) > 0, err
}

// keep records the result of a search, unless a concurrent one was faster.
func (c *apiClient) keep(namespace string) string {
	c.found.CompareAndSwap(nil, &namespace)
	return *c.found.Load()
}
